/** The MongoDB deployments that a round can run on, and which of them a scenario supports. Pure. */
export const TOPOLOGIES = ['single', 'three', 'arbiter', 'sharded'] as const;
export type Topology = (typeof TOPOLOGIES)[number];

/** The first one is the scenario's default. */
export const topologiesOf = (scenario: { readonly topologies?: readonly Topology[] }): readonly Topology[] =>
  scenario.topologies ?? TOPOLOGIES;
