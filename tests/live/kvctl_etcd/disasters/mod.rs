//! Rehearsals of the disasters that etcd's operators have, on the newest etcd.

mod drills;
mod external;
mod restore;
mod upgrade;
