pub use self::leak_check as receipt;
pub use self::monitoring as ops;
pub use self::offline_log as offline;
pub use kvraft_supervisor::{
    Options, SupervisorError as DaemonError, SupervisorError, SupervisorExit as Ended,
    SupervisorExit, guard, run,
};

pub mod backup {
    pub use kvraft_supervisor::backup::{
        BackupError, BackupInfo as Facts, BackupInfo, SnapshotVerifier as Check, SnapshotVerifier,
        inspect, load, restore, restore_host,
    };
}

pub mod certificates {
    pub use kvraft_ca::{
        Authority, CaFiles, CertificateError, CertificateName, CertificateRow, SUPERVISOR, Subject,
        list, node_name,
    };
    pub use kvraft_supervisor::certificate_set::provide;
}

pub mod console {
    pub use kvraft_console::{Token, TokenError};
}

pub mod events;

pub mod fork {
    pub use kvraft_supervisor::fork::{ForkError, fork};
}

pub mod hard_state_format {
    pub use kvraft_supervisor::hard_state_format::HardStateFormat;
}

pub mod launch {
    pub use kvraft_supervisor::launch::{
        DEFAULT_NODES, LaunchError, PortList, Ports, RequestedSettings as Wanted,
        RequestedSettings, ShutdownReport as Receipt, ShutdownReport, StartOptions as Start,
        StartOptions, Until, check_ports, connect, connect_or_adopt, connect_or_resume, create,
        describe_not_ready as what_is_missing, describe_not_ready, down, kill_paused_supervisor,
        purge, remove, start, wait, wait_until_clean as look_until_clean, wait_until_clean,
    };
}

pub mod leak_check {
    pub use kvraft_supervisor::leak_check::{
        LeakReport as Leftovers, LeakReport, find_leaks as look, find_leaks, supervisor_of,
    };
}

pub mod lifecycle;

pub mod monitoring {
    pub use self::alert_windows as windows;
    pub use kvraft_monitoring::{Sidecar as SideCar, Sidecar};

    pub mod alert_windows {
        pub use kvraft_monitoring::alert_windows::shortened;
    }

    pub mod files {
        pub use kvraft_monitoring::files::{
            Labels, MonitoringPaths as Places, MonitoringPaths, Target, Targets, count_rules,
        };
    }
}

pub mod offline_log {
    pub use self::inspect as look;
    use crate::consensus::raft::Raft;
    use crate::consensus::{Configuration, SnapshotMetadata};
    use crate::types::{LogIndex, Term};
    use bytes::Bytes;
    use kvraft_kv::StateMachine;
    use kvraft_storage::Identity;
    use kvraft_supervisor::hard_state_format::HardStateFormat;
    use kvraft_supervisor::offline_log as generic;
    pub use kvraft_supervisor::offline_log::{LogSummary as Held, LogSummary, OfflineError};
    use std::path::Path;

    const FORMAT: HardStateFormat = HardStateFormat::of::<Raft>();

    pub fn inspect(directory: &Path, identity: Identity) -> Result<LogSummary, OfflineError> {
        generic::inspect(directory, identity, FORMAT)
    }

    pub fn append_configuration(
        directory: &Path,
        identity: Identity,
        configuration: Configuration,
        term: Term,
    ) -> Result<LogIndex, OfflineError> {
        generic::append_configuration(directory, identity, FORMAT, configuration, term)
    }

    pub fn seed(
        directory: &Path,
        identity: Identity,
        segment_bytes: u64,
        mark: &SnapshotMetadata,
        parts: &mut dyn FnMut() -> Result<Option<Bytes>, String>,
    ) -> Result<StateMachine, OfflineError> {
        generic::seed(directory, identity, FORMAT, segment_bytes, mark, parts)
    }
}

pub mod process {
    pub use kvraft_process::{Identity, Process, boot, running};
}

pub mod recover {
    pub use kvraft_supervisor::recover::{
        HostRecovery, RecoverError, Recovery, RecoveryPlan as Plan, RecoveryPlan,
        RecoveryResult as Recovered, RecoveryResult, Survivor, plan,
    };
}

pub mod remote {
    pub use kvraft_supervisor::remote::RemoteOptions;
    pub use kvraft_supervisor::remote::{AttachError, Attachment, ClientAccess};
}

pub mod spawn {
    pub use kvraft_process::spawn::{
        ProgramNotFound as NoProgram, ProgramNotFound, detached, last_lines, last_lines_from,
        last_lines_of, open_stderr_file as words_file, open_stderr_file, program,
    };
}

pub mod state {
    pub use kvraft_supervisor::state::{Mode, NodeRecord, Retirement, StateError, StateFile};
}
