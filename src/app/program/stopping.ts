/** How a node ends after a signal: it decides whether to leave the ring or only to restart, and drains its clients. */
import type { NodeSettings } from '../config/node-settings.ts';
import type { Installation } from '../../platform/kubernetes/installation.ts';
import { decideShutdown } from '../../platform/kubernetes/shutdown-decision.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { HttpServer } from '../../platform/runtime/http-server.ts';

export interface StoppingDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly node: DhtNode;
  readonly gateway: HttpServer;
  /** Null: this process is no pod of a StatefulSet. */
  readonly installation: Installation | null;
}

export class Stopping {
  readonly #settings: NodeSettings;
  readonly #deps: StoppingDeps;
  #stopped: Promise<void> | null = null;

  constructor(settings: NodeSettings, deps: StoppingDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  /** A signal has come. */
  begin(signal: string): void {
    const { clock, log, gateway } = this.#deps;
    log.info('The node stops', { signal });
    gateway.drain();
    const delayed = new Promise<void>((resolve) => {
      clock.after(this.#settings.drainDelay * 1000, resolve);
    });
    void Promise.all([this.#decide(), delayed]).then(([decided]) => this.#carryOut(decided));
  }

  /** Requests under way need the node, so the gateway goes first. */
  stop(): Promise<void> {
    this.#stopped ??= this.#closeGateway().then(() => this.#deps.node.stop());
    return this.#stopped;
  }

  #decide(): Promise<ReturnType<typeof decideShutdown>> {
    const { node, installation } = this.#deps;
    const { arcs, members } = node.ring();
    const ring = { isEveryArcAvailable: arcs.total > 0 && arcs.unavailable === 0, memberCount: members.length };
    if (installation !== null) return installation.decide(ring);
    const desired = { kind: 'unknown', detail: 'there is no StatefulSet' } as const;
    const { leavePolicy: policy } = this.#settings;
    return Promise.resolve(decideShutdown({ ...ring, policy, ordinal: null, uidAtStart: null, desired }));
  }

  async #carryOut({ kind, reason }: ReturnType<typeof decideShutdown>): Promise<void> {
    this.#deps.log.info('Decided what the signal means', { decision: kind, reason });
    if (kind === 'leave' && (await this.#deps.node.leave()).kind === 'leaving') await this.#closeGateway();
    else await this.stop();
  }

  #closeGateway(): Promise<void> {
    return this.#deps.gateway.close(this.#settings.httpDrain * 1000);
  }
}
