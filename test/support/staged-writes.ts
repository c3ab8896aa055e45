/** Runs the two halves of a large write separately, so that a scenario can inject faults between them. */
import { ROW_PREFIX, PARTITION_KEY_END } from '../../src/common/domain/registers/partition.ts';
import type { GetOutcome } from '../../src/common/domain/registers/object-operation.ts';
import type {
  CopyBodyRequest,
  Registers,
  StagedBody,
  StageOutcome,
  UpdateOutcome,
  UpdateRequest,
} from '../../src/common/domain/registers/register-update.ts';
import type { ObjectModel } from '../../src/model/object-model.ts';
import { readAllBytes } from '../../src/model/uploads/upload-data.ts';
import type { SimNode } from '../simulation/harness/sim-node.ts';
import { MemoryObjects } from './memory-objects.ts';
import { createTestObjectStore } from './object-model-factory.ts';
import type { Scenario } from './scenario.ts';
import { createTestEncryption } from './test-encryption.ts';

/** Returns the object model on the node's present process. */
export function createModel(scenario: Scenario, node: SimNode): ObjectModel {
  const { clock, random } = scenario.sim;
  const registers = scenario.getInstance(node).service.objects;
  const { ciphers } = createTestEncryption(registers, { clock, random: random.fork('model') });
  return createTestObjectStore(new MemoryObjects(), node.name, clock, { registers, ciphers });
}

export function requireStaged(outcome: StageOutcome): StagedBody {
  if (outcome.kind !== 'staged') throw new Error(`${outcome.code}: ${outcome.detail}`);
  return outcome.body;
}

export async function stageText(registers: Registers, name: string, text: string): Promise<StagedBody> {
  return requireStaged(await registers.stage(name, Buffer.from(text)));
}

export function commitBody(
  registers: Registers,
  body: StagedBody,
  overrides: Partial<UpdateRequest> = {},
): Promise<UpdateOutcome> {
  const write = { value: '', contentType: '', meta: [], body: 'staged', hasWork: false, isHidden: false } as const;
  return registers.update({
    name: body.name,
    opId: null,
    body,
    change: () => ({ kind: 'write', ...write }),
    ...overrides,
  });
}

/** Returns the name of a register on the same replicas as `name`. */
export function getRowName(name: string): string {
  return `${ROW_PREFIX}v${name}${PARTITION_KEY_END}1`;
}

export async function readRegister(
  registers: Registers,
  name: string,
): Promise<Extract<GetOutcome, { kind: 'found' }>> {
  const outcome = await registers.get({ name, wantBody: false });
  if (outcome.kind !== 'found') throw new Error(`"${name}" is ${outcome.kind}`);
  return outcome;
}

/** Returns the register's large body and its k. */
export async function readText(registers: Registers, name: string): Promise<{ text: string; dataShards: number }> {
  const outcome = await registers.get({ name, wantBody: true });
  if (outcome.kind !== 'found') throw new Error(`"${name}" is ${outcome.kind}`);
  const { size, dataShards = 1 } = outcome.record.body;
  return { text: String(await readAllBytes(outcome.open({ offset: 0, length: size }))), dataShards };
}

/** Stages the body of `sourceName` for its row, unless `overrides` names another register. */
export async function copyToRow(
  registers: Registers,
  sourceName: string,
  overrides: Partial<CopyBodyRequest> = {},
): Promise<StageOutcome> {
  const { record: source } = await readRegister(registers, sourceName);
  const name = getRowName(sourceName);
  return await registers.copyBody({ sourceName, source, bytes: null, name, freesSpace: false, ...overrides });
}
