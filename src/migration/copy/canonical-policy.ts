/** Returns a form for comparisons. MinIO writes the lists of a policy in a different order each time. */
export function canonicalizePolicy(text: string): string {
  const sort = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value;
    if (!Array.isArray(value))
      return Object.fromEntries(
        Object.entries(value)
          .map(([name, item]) => [name, sort(item)] as const)
          .toSorted(([a], [b]) => (a < b ? -1 : 1)),
      );
    const items = value.map(sort).toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
    return items.length === 1 ? items[0] : items;
  };
  // MinIO returns a missing Version as "", which a bucket policy with variables is not stored with.
  const fillVersion = (name: string, value: unknown): unknown =>
    name === 'Version' && value === '' ? '2012-10-17' : value;
  return JSON.stringify(sort(JSON.parse(text, fillVersion)));
}
