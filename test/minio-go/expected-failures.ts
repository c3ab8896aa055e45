export const EXPECTED_FAILURES: Readonly<Record<string, { readonly output: RegExp; readonly reason: string }>> = {};
