import { MIN_CLUSTER_SECRET_BYTES } from '../limits.ts';

/** Returns the text of a new secret file: one line of hexadecimal digits. */
export function generateClusterSecret(random: { hex(byteCount: number): string }): string {
  return `${random.hex(MIN_CLUSTER_SECRET_BYTES)}\n`;
}
