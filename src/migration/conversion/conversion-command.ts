/** The hidden command that runs the private cluster. It has its own file, because every start imports it. */
export const CONVERSION_COMMAND = 'conversion-cluster';
