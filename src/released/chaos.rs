pub use kvraft_chaos::released::{
    Fault, FaultSpec as Wish, FaultSpec, HIDDEN, Injection, LIAR, LINK_KINDS,
    LinkSelector as LinkWish, LinkSelector, Links, NODE_KINDS, NodeFault, NodeSelector as Who,
    NodeSelector, SpannedSelector as Named, SpannedSelector, groups, links, nodes,
};
pub use kvraft_chaos::{
    ClockFault, ClusterProgress as Standing, ClusterProgress, ClusterView as View, ClusterView,
    DirectedLink as Directed, DirectedLink, FaultId, FaultTable as Table, FaultTable,
    FaultTableEntry as TableFault, FaultTableEntry, Flap, Healed, ParseError as Pointed,
    ParseError, SkewedClock as Clock, SkewedClock,
};
