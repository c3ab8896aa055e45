/** The progress and the result of an import. */
import type { IndexCapacityJson } from '../../../common/domain/api-types.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT, ReportedFailure } from '../exit-code.ts';
import { formatBytes, printNotice, printResult } from '../output.ts';

export interface Subject {
  readonly bucket?: string;
  readonly key?: string;
  readonly versionId?: string;
  /** A bucket setting, or anything else that is not an object. */
  readonly setting?: string;
}

const PROGRESS_INTERVAL_MS = 5_000;
/** Bounds the list in the result. Every problem is also printed to stderr when it is found. */
const MAX_LISTED_PROBLEMS = 1_000;

export class ImportReport {
  /** `copied`, `updated`, `unchanged` and `deleted` count versions, including delete markers. */
  readonly totals = { buckets: 0, settings: 0, copied: 0, bytes: 0, updated: 0, unchanged: 0, deleted: 0, failed: 0 };
  readonly #context: CommandContext;
  readonly #isDryRun: boolean;
  readonly #problems: (Subject & { readonly reason: string })[] = [];
  /** Printed with the result. They do not make the command fail. */
  readonly warnings: string[] = [];
  #omissionCount = 0;
  /** Where the import is, for progress lines. */
  position = '';
  /** Counts policies, groups, users and service accounts. Undefined without --iam. */
  iam: { readonly created: number; readonly unchanged: number } | undefined;
  /** In a dry run, the versions and parts that would be added. */
  indexEntries = 0;
  #index: { readonly neededObjects: number; readonly capacity: IndexCapacityJson['index'] } | undefined;

  constructor(context: CommandContext, isDryRun: boolean) {
    this.#context = context;
    this.#isDryRun = isDryRun;
  }

  /** Records something that was not carried over, which makes the command fail. */
  addProblem(subject: Subject, reason: string): void {
    if (this.totals.failed++ < MAX_LISTED_PROBLEMS) this.#problems.push({ ...subject, reason });
    printNotice(this.#context.deps.terminal, `not imported: ${formatSubject(subject)}: ${reason}`);
  }

  /** Records a problem that leaves the imported histories complete, and therefore holds back no setting. */
  addOmission(subject: Subject, reason: string): void {
    this.#omissionCount++;
    this.addProblem(subject, reason);
  }

  get blockingProblemCount(): number {
    return this.totals.failed - this.#omissionCount;
  }

  /** Adds to the result whether `indexEntries` fit. @param capacity - Null if it is unknown. */
  compareIndexCapacity(capacity: IndexCapacityJson['index']): void {
    this.#index = { neededObjects: this.indexEntries, capacity };
    if (capacity !== null && this.indexEntries > capacity.freeObjects)
      this.warnings.push(
        `the import would fill the index of ${capacity.limitedBy}, which then rejects new keys; raise the memory ` +
          'limit or DHT_INDEX_MEMORY, or add hosts. See docs/operations/sizing.md#memory',
      );
  }

  /** Prints a change that a dry run would make. */
  preview(verb: string, subject: Subject): void {
    if (this.#isDryRun && !this.#context.flags.json)
      printResult(this.#context, null, [`would ${verb}  ${formatSubject(subject)}`]);
  }

  /** Shows progress while `work` runs, and then prints the result. @throws ReportedFailure if there were problems. */
  async track(work: () => Promise<void>): Promise<void> {
    const { clock, terminal } = this.#context.deps;
    const showProgress = (): void => {
      printNotice(terminal, `${this.#summarize()}; at ${this.position}`);
      timer = clock.after(PROGRESS_INTERVAL_MS, showProgress);
    };
    let timer = clock.after(PROGRESS_INTERVAL_MS, showProgress);
    await work().finally(() => timer.cancel());
    const { warnings } = this;
    const result = { dryRun: this.#isDryRun, ...this.totals, iam: this.iam, problems: this.#problems, warnings };
    printResult(this.#context, { ...result, index: this.#index }, [
      this.#summarize(),
      ...this.#describeIndex(),
      ...warnings.map((text) => `warning: ${text}`),
    ]);
    if (this.totals.failed > 0)
      throw new ReportedFailure(EXIT.ERROR, 'the import is incomplete; see "not imported" above');
  }

  #describeIndex(): readonly string[] {
    if (this.#index === undefined) return [];
    const { neededObjects, capacity } = this.#index;
    const format = (count: number): string => count.toLocaleString('en-US');
    const allowed =
      capacity === null
        ? 'the destination did not report how many it allows'
        : `the destination allows about ${format(capacity.freeObjects)} more, ` +
          `and ${format(capacity.totalObjects)} in all`;
    return [`index memory: the import adds ${format(neededObjects)} objects, counting versions and parts; ${allowed}`];
  }

  #summarize(): string {
    const { buckets, settings, copied, bytes, updated, unchanged, deleted, failed } = this.totals;
    const iam = this.iam ? `IAM entries created ${this.iam.created}, unchanged ${this.iam.unchanged}; ` : '';
    return (
      `${this.#isDryRun ? 'dry run: ' : ''}${iam}buckets ${buckets}, settings ${settings}, ` +
      `versions copied ${copied} (${formatBytes(bytes)}), updated ${updated}, unchanged ${unchanged}, ` +
      `deleted ${deleted}, not imported ${failed}`
    );
  }
}

function formatSubject({ bucket, key, versionId, setting }: Subject): string {
  const name = key === undefined ? bucket : `${bucket ?? ''}/${key}`;
  const version = versionId === undefined || versionId === 'null' ? undefined : `(version ${versionId})`;
  return [name, version, setting].filter((part) => part !== undefined).join(' ');
}
