pub use kvraft_storage::{
    Completion, Crash, DamagedEntry as Damaged, DamagedEntry, Disk, DiskError, DiskErrorKind,
    DiskFaultInjector as Ailment, DiskFaultInjector, DiskFaultPolicy as Trouble, DiskFaultPolicy,
    FileDisk, FileName, Identity, InvalidDiskFault as InvalidTrouble, InvalidDiskFault, LogError,
    LogEvent, LogOptions, LogStatus, MemoryDisk, Operation, OperationId, Outcome,
    ReadOnlyDisk as FileView, ReadOnlyDisk, Recovered, SegmentLog, TornTail as Tear, TornTail,
    WriteTimings as Times, WriteTimings, record_len,
};

pub mod disk {
    pub use kvraft_storage::disk::{
        Completion, Disk, DiskError, DiskErrorKind, FileName, Operation, OperationId, Outcome,
        WriteTimings as Times, WriteTimings,
    };
}

pub mod file_disk {
    pub use kvraft_storage::file_disk::{
        DiskFaultInjector as Ailment, DiskFaultInjector, FileDisk, ReadOnlyDisk as FileView,
        ReadOnlyDisk,
    };
}

pub mod format {
    pub use kvraft_storage::format::{
        EntryKind, GroupEncoder, HEADER_LEN, HEALED_FILE, HeaderError, Identity, MARK_LEN,
        MAX_PAYLOAD, Mark, NEXT_FILE, OLD_MARK_LEN, RECORD_HEADER_LEN, RESERVE, RecordHeader,
        RecordKind, SEAL_LEN, Salt, SegmentHeader, Summary, VERSION, VOID_BEFORE, decode_mark,
        parse_segment_name, record_len, segment_name, two_numbers,
    };
}

pub mod inspect {
    pub use kvraft_storage::inspect::{
        InspectedRecord as RecordSeen, InspectedRecord, InspectedSegment as SegmentSeen,
        InspectedSegment, InspectedSnapshot as SnapshotSeen, InspectedSnapshot, Inspection,
        inspect,
    };
}

pub mod log {
    pub use kvraft_storage::log::SegmentLog;
}

pub mod memory_disk {
    pub use kvraft_storage::memory_disk::{Crash, MemoryDisk};
}

pub mod snapshot_format {
    pub use kvraft_storage::snapshot_format::{
        END_LEN, Item, MAX_PART, MAX_SNAPSHOT_HEADER, PART_HEADER_LEN, Piece, RECEIVING_FILE,
        SNAPSHOT_VERSION, SnapshotDamage, SnapshotDecoder, SnapshotEncoder, SnapshotSalt,
        TAKING_FILE, decode_piece, decode_snapshot_header, parse_snapshot_name, snapshot_name,
    };
}
