/** k6 globals that are missing from its type definitions. */
declare global {
  const console: {
    log(text: string): void;
    error(text: string): void;
  };
}
export {};
