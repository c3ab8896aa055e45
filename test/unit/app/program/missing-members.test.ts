import { beforeEach, describe, expect, test } from '@jest/globals';
import { warnWhenAlone } from '../../../../src/app/program/missing-members.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { FakeAdapters } from '../../cli/commands/fake-adapters.ts';

describe('a node that was started in the directory of a whole ring', () => {
  let log: RecordingLog;

  beforeEach(() => {
    log = new RecordingLog();
  });

  const warned = async (...liveness: readonly string[]): Promise<unknown> => {
    const members = liveness.map((one, index) => ({ nodeId: `${index}`, name: `n:${index}`, liveness: one }));
    const { clock } = new FakeAdapters().deps();
    warnWhenAlone({ view: () => ({ nodeId: '0' }), ring: () => ({ members }) }, { clock, log }, './data');
    await new Promise((resolve) => {
      setImmediate(resolve);
    });
    return log.lines;
  };

  test('says that the others are missing, and what to do', async () => {
    expect(await warned('alive', 'down', 'suspect')).toMatchObject([
      {
        level: 'warn',
        fields: {
          detail:
            'the data in ./data belongs to a ring of 3 nodes, of which only this one runs. Start the others too: ' +
            'n:1, n:2. For a new ring choose another --data-dir',
        },
      },
    ]);
  });

  test.each([[[]], [['alive']], [['alive', 'alive', 'down']]])('says nothing of %j', async (liveness) => {
    expect(await warned(...liveness)).toEqual([]);
  });
});
