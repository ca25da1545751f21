pub use kvraft_record::{
    CORE, Damage, Divergence, Ending, FORMAT, Header, MAX_FILE, Reader, Record, Replayed,
    ReplayedStep as Seen, ReplayedStep, State, Unreadable, begin_file, block, panic_message,
    replay, write_record,
};

pub mod digest {
    pub use kvraft_record::digest::of;
}
