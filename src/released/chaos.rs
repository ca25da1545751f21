pub use kvraft_chaos::{
    ClockFault, ClusterProgress as Standing, ClusterProgress, ClusterView as View, ClusterView,
    DirectedLink as Directed, DirectedLink, Fault, FaultId, FaultSpec as Wish, FaultSpec,
    FaultTable as Table, FaultTable, FaultTableEntry as TableFault, FaultTableEntry, Flap, HIDDEN,
    Healed, Injection, LIAR, LINK_KINDS, LinkSelector as LinkWish, LinkSelector, Links, NODE_KINDS,
    NodeFault, NodeSelector as Who, NodeSelector, ParseError as Pointed, ParseError,
    SkewedClock as Clock, SkewedClock, SpannedSelector as Named, SpannedSelector, groups, links,
    nodes,
};
