/**
 * Returns how many partitions a pod should own. If the total does not divide evenly, the pods whose ids sort first own
 * one more. So the shares add up to the total when all pods see the same list of live pods.
 */
export function fairShare(total: number, livePods: readonly string[], pod: string): number {
  const pods = [...new Set([...livePods, pod])].sort();
  const rank = pods.indexOf(pod);
  return Math.floor(total / pods.length) + (rank < total % pods.length ? 1 : 0);
}
