/** Source of randomness. Each component forks its own stream, so an extra draw in one does not affect another. */
export interface Random {
  /** Uniform in [0, 1). */
  float(): number;
  /** Uniform integer in [0, bound). */
  intBelow(bound: number): number;
  /** `byteCount` random bytes as lower-case hex. Unpredictable in production. */
  hex(byteCount: number): string;
  /** Returns an independent stream determined only by this stream's seed and the label. */
  fork(label: string): Random;
}
