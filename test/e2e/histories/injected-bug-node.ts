/**
 * Runs the server with the bug named by HISTORIES_BUG, to verify that the history checker detects it: `localReads`
 * (reads skip the quorum), `lostDeletes` (version deletes are acknowledged but lost), or the name of a protocol safety
 * rule in ALL_RULES, which is then disabled.
 *
 * The bug is patched in before the server loads, so that production code needs no setting for it.
 */
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { ReadTally, type ReadDecision } from '../../../src/kv/register/read-decision.ts';
import { Objects } from '../../../src/model/objects/objects.ts';

const bug = process.env['HISTORIES_BUG'] ?? '';
if (bug === 'localReads') {
  const decide = Object.getOwnPropertyDescriptor(ReadTally.prototype, 'decision')?.get as () => ReadDecision;
  Object.defineProperty(ReadTally.prototype, 'decision', {
    get(this: ReadTally): ReadDecision {
      // The first reply decides. It comes from the local replica, if there is one.
      return this.holders.length > 0 ? 'agreed' : decide.call(this);
    },
  });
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
