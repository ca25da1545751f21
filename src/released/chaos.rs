pub use kvraft_chaos::released::{
    Fault, FaultSpec as Wish, FaultSpec, HIDDEN, Injection, LIAR, LINK_KINDS, NODE_KINDS, NodeFault,
};
pub use kvraft_chaos::{
    ClockFault, ClusterProgress as Standing, ClusterProgress, ClusterView as View, ClusterView,
    DirectedLink as Directed, DirectedLink, FaultId, FaultTable as Table, FaultTable,
    FaultTableEntry as TableFault, FaultTableEntry, Flap, Healed, LinkSelector as LinkWish,
    LinkSelector, Links, NodeSelector as Who, NodeSelector, ParseError as Pointed, ParseError,
    SkewedClock as Clock, SkewedClock, SpannedSelector as Named, SpannedSelector, groups, links,
    nodes,
};
