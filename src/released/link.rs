pub use kvraft_chaos::link::{
    Class, Counters, Distribution, InvalidPolicy, Link, MAX_DELAY, Policy, QueueLimits as Bounds,
    QueueLimits, QueueSize as Room, QueueSize,
};

pub mod cut {
    pub use kvraft_chaos::link::cut::cuts;
}

pub mod delay {
    pub use kvraft_chaos::link::delay::Delay;
}

pub mod duplicate {
    pub use kvraft_chaos::link::duplicate::Duplicate;
}

pub mod loss {
    pub use kvraft_chaos::link::loss::Loss;
}

pub mod rate {
    pub use kvraft_chaos::link::rate::Rate;
}

pub mod reorder {
    pub use kvraft_chaos::link::reorder::Reorder;
}

pub mod stall {
    pub use kvraft_chaos::link::stall::stalls;
}
