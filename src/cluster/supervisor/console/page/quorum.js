// Quorum sizes. The supervisor sends them, because they depend on the cluster's consensus core.

let sizes = [];

export function setQuorums(byNumberOfVoters) {
  sizes = byNumberOfVoters;
}

// Returns how many of `voters` must agree.
export const quorumOf = (voters) => sizes[voters];
