/** Entry point of the byte threads. */
import { encodeRawProblem } from '../../api/http/errors/problem.ts';
import { RequestIds } from '../../api/http/request/request-ids.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { runByteWorker } from '../../platform/runtime/threads/byte-worker.ts';

const requestIds = new RequestIds(new NodeRandom());
runByteWorker((parserCode) => encodeRawProblem(parserCode, requestIds.next()));
