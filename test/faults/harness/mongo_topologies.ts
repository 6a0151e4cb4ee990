/** The MongoDB deployments that a scenario can run on. */
export const TOPOLOGIES = ['single', 'three', 'arbiter', 'sharded'] as const;
export type Topology = (typeof TOPOLOGIES)[number];

/** Returns the topologies that the scenario supports, with its default first. */
export const topologiesOf = (scenario: { readonly topologies?: readonly Topology[] }): readonly Topology[] =>
  scenario.topologies ?? TOPOLOGIES;
