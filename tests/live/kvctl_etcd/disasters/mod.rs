//! Rehearsals of the disasters that etcd's operators have.

mod drills;
mod external;
mod restore;
mod upgrade;
