pub use self::load_generator as load;
pub use kvraft_client::{
    Address, Answer, Bytes, CasResponse as Swap, CasResponse, Client, ClientError, Consistency,
    DeleteResponse as Deleted, DeleteResponse, EndpointState, EndpointStatus, Expected,
    FailureDetails as Trouble, FailureDetails, GetResponse as Got, GetResponse, Hello, KeyValue,
    NodeId, Operation, OperationResult, Options, Outcome, PeerEndpoint, PutResponse as Put,
    PutResponse, Query, Range, RangeRequest, RangeResponse as Ranged, RangeResponse, Refusal,
    Revision, prefix_end,
};

pub mod load_generator {
    pub use kvraft_client::load_generator::{
        Mix, Report, Target, Workload, drive, fill, key, run, value,
    };
}
