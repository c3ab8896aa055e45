/**
 * Moves the items to a new array. Use it on a large result after an `await`. The promises and suspended functions of a
 * request that has waited are in V8's old generation, and even as garbage they keep their values alive until the next
 * major collection. Copying and collecting a listing page that way costs a third of its CPU time.
 */
export function takeAll<T>(items: T[]): T[] {
  return items.splice(0);
}
