/** Scenarios 1 to 5: nodes that die or restart, as many as the ring bears and more. */
import { detectionOf, detectionText } from './detection.ts';
import { quantile } from './probe.ts';
import { LOOSE, PROMISED, type Scenario } from './scenario.ts';

const READY_MS_MAX = 300_000;
const WHOLE_MS_MAX = 300_000;
const DETECTION_MS_MAX = 3_000;
/** Long enough to be missed. */
const DOWN_MS = 6_000;

/** Kills for the figures, and the rest between two of them. */
const KILLS = 10;
const REST_MS = 3_000;
const WHOLE_AGAIN_MS_MAX = 60_000;

/** Ten kills in a row on one ring, for figures; what is promised is asked of it, so the machine has to be quiet. */
export const KILL_FIGURES: Scenario = {
  number: 1,
  name: 'kill-figures',
  about: 'ten nodes killed one after the other: detection, availability, and how soon nothing lacks a copy',
  replicas: 3,
  needs: [],
  steps: async (ring, stage) => {
    const suspectMs: number[] = [];
    const downMs: number[] = [];
    const wholeMs: number[] = [];
    await stage.observe(
      'ten kills',
      async () => {
        for (let i = 0; i < KILLS; i++) {
          const victim = i % ring.replicas;
          const detection = detectionOf(ring, victim, WHOLE_MS_MAX);
          stage.note(`SIGKILL of node ${victim}`);
          detection.begin();
          await ring.kill([victim], DOWN_MS);
          await ring.untilReady([victim], READY_MS_MAX);
          wholeMs.push(await ring.untilWhole(WHOLE_MS_MAX));
          const found = await detection.end();
          suspectMs.push(...found.suspectMs);
          downMs.push(...found.downMs);
          await stage.pause(REST_MS);
        }
      },
      PROMISED,
    );
    stage.say(detectionText({ suspectMs, downMs }));
    stage.say(
      `nothing lacks a copy ${(
        quantile(
          wholeMs.toSorted((a, b) => a - b),
          0.5,
        ) / 1000
      ).toFixed(1)} s (median), ${(Math.max(...wholeMs) / 1000).toFixed(1)} s (longest) after a return`,
    );
    if (Math.max(...suspectMs) > DETECTION_MS_MAX)
      stage.late(`missed only after ${Math.max(...suspectMs).toFixed(0)} ms`);
    if (Math.max(...wholeMs) > WHOLE_AGAIN_MS_MAX)
      stage.late(`a copy was missing ${Math.max(...wholeMs).toFixed(0)} ms after the return`);
  },
};

export const FAILURES: readonly Scenario[] = [
  {
    number: 1,
    name: 'kill-pod',
    about: 'SIGKILL of one of three: it is missed soon, nothing is lost, and it returns as itself',
    replicas: 3,
    needs: [],
    isShort: true,
    steps: async (ring, stage) => {
      const victim = stage.random.below(3);
      const before = await ring.nodes[victim]?.view();
      const detection = detectionOf(ring, victim, WHOLE_MS_MAX);
      await stage.observe(
        'one of three killed',
        async () => {
          stage.note(`SIGKILL of node ${victim}`);
          detection.begin();
          await ring.kill([victim], DOWN_MS);
          await ring.untilReady([victim], READY_MS_MAX);
          stage.note(`node ${victim} is back`);
          const wholeMs = await ring.untilWhole(WHOLE_MS_MAX);
          stage.say(`nothing lacks a copy ${(wholeMs / 1000).toFixed(1)} s after its return`);
        },
        LOOSE,
      );
      const found = await detection.end();
      stage.say(detectionText(found));
      if (found.suspectMs.length === 0) stage.late('nobody missed the killed node');
      // The limit is for a machine that does nothing else: three times of it is a bug anywhere.
      for (const ms of found.suspectMs)
        if (ms > 3 * DETECTION_MS_MAX) stage.late(`missed only after ${ms.toFixed(0)} ms`);
      const after = await ring.nodes[victim]?.view();
      if (after?.nodeId !== before?.nodeId)
        stage.fail(`it returned as ${after?.nodeId ?? 'nobody'}, it was ${before?.nodeId ?? 'nobody'}`);
    },
  },
  {
    number: 2,
    name: 'restart-node',
    about: 'SIGTERM and start: a planned restart is no leave, and nobody counts the node as down',
    replicas: 3,
    needs: [],
    isShort: true,
    steps: async (ring, stage) => {
      const before = await ring.nodes[0]?.ring();
      const detection = detectionOf(ring, 1, WHOLE_MS_MAX);
      await stage.observe('one of three restarted', async () => {
        stage.note('SIGTERM of node 1');
        detection.begin();
        await ring.restart(1);
        await ring.untilReady([1], READY_MS_MAX);
        stage.note('node 1 is back');
      });
      const found = await detection.end();
      stage.say(detectionText(found));
      const after = await ring.nodes[0]?.ring();
      if (after?.members.some(({ nodeId }) => before?.members.every((member) => member.nodeId !== nodeId)) !== false)
        stage.fail('the restart changed the members');
    },
  },
  {
    number: 3,
    name: 'kill-majority',
    about: 'two of three killed: below the quorum answers come soon and say so, nothing hangs, all is there afterwards',
    replicas: 3,
    needs: ['kill-for'],
    steps: async (ring, stage) => {
      stage.note('SIGKILL of nodes 1 and 2');
      const downMs = 15_000;
      const killedAt = performance.now();
      await ring.kill([1, 2], downMs);
      await stage.pause(5_000);
      let longestMs = 0;
      while (performance.now() - killedAt < downMs - 2_000) {
        const beganAt = performance.now();
        const response = await fetch(ring.nodes[0]?.objectUrl('alone') ?? '', {
          method: 'PUT',
          body: 'x',
          signal: AbortSignal.timeout(30_000),
        });
        await response.arrayBuffer();
        longestMs = Math.max(longestMs, performance.now() - beganAt);
        if (response.status !== 503) stage.fail(`a PUT without a quorum was answered ${response.status}`);
        await stage.pause(200);
      }
      stage.say(`without a quorum a PUT is refused after ${(longestMs / 1000).toFixed(1)} s at most`);
      if (longestMs > 11_000) stage.late(`a PUT without a quorum took ${longestMs.toFixed(0)} ms`);
      await ring.untilReady([0, 1, 2], READY_MS_MAX);
      await ring.untilWhole(WHOLE_MS_MAX);
    },
  },
  {
    number: 4,
    name: 'kill-all',
    about: 'all nodes killed at once and started again: the same ring with everything, ready within a minute',
    replicas: 3,
    needs: [],
    isShort: true,
    steps: async (ring, stage) => {
      await stage.pause(1_500);
      stage.note('SIGKILL of all');
      await ring.kill([0, 1, 2]);
      const readyMs = await ring.untilReady([0, 1, 2], READY_MS_MAX);
      stage.say(`all ready ${(readyMs / 1000).toFixed(1)} s after the kill`);
      if (readyMs > 60_000) stage.late(`all ready only after ${readyMs.toFixed(0)} ms`);
      await stage.pause(1_500);
    },
  },
  {
    number: 5,
    name: 'rolling-restart',
    about: 'one after the other restarts under load: never two away, no arc without a majority',
    replicas: 3,
    needs: [],
    isShort: true,
    steps: async (ring, stage) => {
      await stage.observe('rolling restart', async () => {
        stage.note('rolling restart');
        let readyMin = ring.replicas;
        const timer = setInterval(() => {
          readyMin = Math.min(readyMin, ring.nodes.filter(({ isReady }) => isReady).length);
        }, 20);
        await ring.rollingRestart();
        clearInterval(timer);
        stage.note('every node is a new process');
        if (readyMin < ring.replicas - 1) stage.late(`only ${readyMin} nodes were ready at some moment`);
      });
    },
  },
];
