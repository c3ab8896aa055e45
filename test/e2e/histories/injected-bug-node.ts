/**
 * Runs the server with the bug named by HISTORIES_BUG, to verify that the history checker detects it: `localReads`
 * (reads skip the quorum), `lostDeletes` (version deletes are acknowledged but lost), or the name of a protocol safety
 * rule in ALL_RULES, which is then disabled.
 *
 * The bug is patched in before the server loads, so that production code needs no setting for it.
 */
import type { GetRequest } from '../../../src/common/domain/object-operation.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { Coordinator } from '../../../src/kv/replication/coordinator.ts';
import { Objects } from '../../../src/model/objects/objects.ts';

const bug = process.env['HISTORIES_BUG'] ?? '';
if (bug === 'localReads') {
  const get = Coordinator.prototype.get;
  Coordinator.prototype.get = function localGet(this: Coordinator, request: GetRequest) {
    return get.call(this, { ...request, consistency: 'one' });
  };
} else if (bug === 'lostDeletes') {
  Objects.prototype.deleteVersion = () => Promise.resolve({ marker: null, destroyed: null });
} else if (Object.hasOwn(ALL_RULES, bug)) {
  Object.assign(ALL_RULES, { [bug]: false });
} else {
  throw new Error(
    `Invalid HISTORIES_BUG "${bug}"; expected localReads, lostDeletes, ${Object.keys(ALL_RULES).join(', ')}`,
  );
}
await import('../../../src/app/main.ts');
