/** Returns the variable of a node setting: --index-memory is DHT_INDEX_MEMORY. */
export function toVariableName(flag: string): string {
  return `DHT_${flag.slice(2).replaceAll('-', '_').toUpperCase()}`;
}
