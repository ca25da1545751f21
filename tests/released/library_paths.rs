//! Every public path of the library of 030d7f8, except inside generated code, still resolves.
//!
//! Why this file is long: it is one list.

#![allow(unused_imports, deprecated)]

use kvraft::chaos::{
    Clock as _, ClockFault as _, Directed as _, Fault as _, FaultId as _, Flap as _, HIDDEN as _,
    Healed as _, Injection as _, LINK_KINDS as _, LinkWish as _, Links as _, NODE_KINDS as _,
    Named as _, NodeFault as _, Pointed as _, Standing as _, Table as _, TableFault as _,
    View as _, Who as _, Wish as _, groups as _, links as _,
};
use kvraft::cli::{Arguments as _, Command as _, Global as _, GlobalArguments as _, main as _};
use kvraft::client::load::{
    Mix as _, Report as _, Target as _, Workload as _, drive as _, fill as _, key as _, run as _,
    value as _,
};
use kvraft::client::{
    Client as _, ClientError as _, Deleted as _, EndpointState as _, EndpointStatus as _, Got as _,
    Options as _, Put as _, Range as _, Ranged as _, Swap as _, Trouble as _, load as _,
    prefix_end as _,
};
use kvraft::codec::{
    CodecError as _, decode_configuration as _, decode_payload as _, encode_configuration as _,
    encode_payload as _,
};
use kvraft::config::{
    Address as _, AddressError as _, ClusterConfig as _, ClusterDirectory as _, ClusterName as _,
    ConfigError as _, Durability as _, Home as _, LayoutError as _, LogFormat as _, MAX_NODES as _,
    Member as _, Members as _, NodeConfig as _, NodeDirectory as _, Override as _, Slow as _,
    Storage as _, Supervision as _, Timings as _, Transport as _, Tuned as _, create_file as _,
    parse_toml as _, read_toml as _, replace_file as _,
};
use kvraft::consensus::raft::applying::Applying as _;
use kvraft::consensus::raft::canonical::{FAR as _, LATE as _, NOW as _};
use kvraft::consensus::raft::durability::Durability as _;
use kvraft::consensus::raft::log::{Log as _, take_within as _};
use kvraft::consensus::raft::message::{
    AppendResult as _, Message as _, ReadContext as _, SnapshotResult as _,
};
use kvraft::consensus::raft::progress::{
    CatchingUp as _, InFlight as _, Progress as _, State as _,
};
use kvraft::consensus::raft::quorum::{quorum as _, reached as _};
use kvraft::consensus::raft::reads::{Questions as _, Reads as _};
use kvraft::consensus::raft::snapshot::{Receiving as _, Sending as _};
use kvraft::consensus::raft::state::{HardState as _, Leader as _, Raft as _, RoleState as _};
use kvraft::consensus::raft::transfer::Transfer as _;
use kvraft::consensus::raft::{
    AppendResult as _, HardState as _, Message as _, Raft as _, ReadContext as _,
    SnapshotResult as _, applying as _, canonical as _, durability as _, election as _,
    intake as _, log as _, membership as _, message as _, progress as _, quorum as _, reads as _,
    replication as _, safety as _, snapshot as _, state as _, transfer as _,
};
use kvraft::consensus::{
    Change as _, Checkpoint as _, Chunk as _, Config as _, Configuration as _, Consensus as _,
    Effect as _, Entry as _, Input as _, Lease as _, Payload as _, PeerStatus as _, Persist as _,
    Proposal as _, Refusal as _, Role as _, Saved as _, SnapshotMark as _, Status as _,
    ToBytes as _, raft as _,
};
use kvraft::control::{
    Action as _, ClusterStatus as _, ControlError as _, Event as _, Handover as _, Injected as _,
    Judged as _, LinkTraffic as _, MAX_CHANGES as _, MAX_CHUNK as _, MAX_GRACE as _,
    NodeClient as _, NodeState as _, NodeStatus as _, OpsOrder as _, OpsStatus as _,
    PeerStatus as _, Receipt as _, Refusal as _, Retired as _, Role as _, Served as _,
    SideCarState as _, SideCarStatus as _, SnapshotClient as _, SnapshotFacts as _, Standing as _,
    State as _, Stopped as _, SupervisorClient as _, Taken as _, Windows as _, order_timeout as _,
    read_changes as _, unix_millis as _, write_outcome as _,
};
use kvraft::etcd_client::{
    Client as _, Code as _, Error as _, Event as _, Granted as _, KeepAlive as _, KeyValue as _,
    Kind as _, Leadership as _, Left as _, Lost as _, Observed as _, Observer as _, Options as _,
    Told as _, WatchError as _, WatchOptions as _, Watcher as _, event_revision as _,
    is_delete as _, pb as _,
};
use kvraft::grpc::snapshot::{SnapshotBytes as _, Unwrapping as _, send as _, unwrap as _};
use kvraft::grpc::watch::{
    Changes as _, Compacted as _, Hub as _, HubFigures as _, HubOptions as _, KeyRange as _,
    NoWatch as _, Source as _, Subscription as _, WatchService as _,
};
use kvraft::grpc::{
    Backend as _, Backends as _, CODES as _, ETCD_VERSION as _, Gather as _, GrpcLimits as _,
    Identity as _, Meter as _, Method as _, MetricsPage as _, Server as _, SnapshotBytes as _,
    pb as _, snapshot as _, watch as _,
};
use kvraft::kv::hash::{
    Digest as _, of_alarm as _, of_change as _, of_compacted as _, of_counters as _, of_item as _,
    of_last_member as _, of_lease as _, of_member as _, of_past as _, of_result as _,
    of_session as _, of_version as _,
};
use kvraft::kv::limits::{
    ITEM_OVERHEAD_BYTES as _, Invalid as _, MAX_ALARMS as _, MAX_ANNOUNCED as _,
    MAX_ANSWER_BYTES as _, MAX_ANSWER_PAYLOAD_BYTES as _, MAX_LEASE_TTL as _, MAX_NAME_BYTES as _,
    MAX_OUTCOME_BYTES as _, MAX_REQUEST_BYTES as _, MAX_RESULT_PAYLOAD_BYTES as _,
    MAX_TRANSACTION_DEPTH as _, MAX_TRANSACTION_OPS as _, MAX_TRANSACTION_VISITS as _,
    MAX_URL_BYTES as _, MAX_URLS as _, RESPONSE_OVERHEAD_BYTES as _, SESSION_LIMITS as _,
    SMALL_QUERY_VISITS as _, STORED_ITEM_BYTES as _, STORED_LEASE_BYTES as _, SessionLimits as _,
};
use kvraft::kv::roster::{Member as _, Roster as _};
use kvraft::kv::session::{SessionMark as _, Sessions as _, result_bytes as _};
use kvraft::kv::snapshot::{
    FORM as _, MAX_PART_BYTES as _, MachineSnapshot as _, PART_BYTES as _, SnapshotError as _,
};
use kvraft::kv::store::{
    History as _, Item as _, KeptChange as _, Lease as _, Leases as _, Position as _, Store as _,
};
use kvraft::kv::version::{
    FIRST_VERSION as _, KEYS_HAVE_A_PAST as _, LATEST_VERSION as _, MEMBERS_ARE_KNOWN as _,
};
use kvraft::kv::{
    Alarm as _, AlarmKind as _, AlarmOrder as _, Announcement as _, Answer as _,
    COMMAND_VERSION as _, Change as _, Command as _, Compare as _, CompareResult as _,
    CompareTarget as _, DecodeError as _, DeleteRangeRequest as _, Effect as _, Expected as _,
    Invalid as _, KeyValue as _, LeaseCheckpoint as _, LeaseStatus as _, Machine as _,
    MachineOptions as _, MachineSnapshot as _, Operation as _, Outcome as _, Patience as _,
    PutRequest as _, Query as _, RangeRequest as _, Refusal as _, RequestOp as _, ResponseOp as _,
    Restore as _, SessionId as _, SessionStamp as _, SnapshotError as _, SortOrder as _,
    SortTarget as _, Transaction as _, TransactionResult as _, after as _, hash as _, limits as _,
    roster as _, session as _, snapshot as _, store as _, version as _,
};
use kvraft::link::cut::cuts as _;
use kvraft::link::delay::Delay as _;
use kvraft::link::duplicate::Duplicate as _;
use kvraft::link::loss::Loss as _;
use kvraft::link::rate::Rate as _;
use kvraft::link::reorder::Reorder as _;
use kvraft::link::stall::stalls as _;
use kvraft::link::{
    Bounds as _, Class as _, Counters as _, Distribution as _, InvalidPolicy as _, Link as _,
    MAX_DELAY as _, Policy as _, Room as _, cut as _, delay as _, duplicate as _, loss as _,
    rate as _, reorder as _, stall as _,
};
use kvraft::museum::{Bug as _, Bugs as _, Text as _, text as _};
use kvraft::node::chronicle::Chronicle as _;
use kvraft::node::client_metrics::{ClientMetrics as _, Kind as _};
use kvraft::node::client_server::{ClientServer as _, Greeting as _};
use kvraft::node::clock::{Clock as _, time_passed as _};
use kvraft::node::control_server::ControlServer as _;
use kvraft::node::desk::{Answer as _, Desk as _, DeskLimits as _, Share as _, refused as _};
use kvraft::node::etcd_metrics::{EtcdMetrics as _, Figures as _};
use kvraft::node::event_loop::{DiskBell as _, EventLoop as _, complaints as _};
use kvraft::node::faults::{FAULTS_FILE as _, Faults as _, FaultsError as _, read_table as _};
use kvraft::node::grpc_backend::{Changes as _, GrpcBackend as _};
use kvraft::node::inbox::Inbox as _;
use kvraft::node::link_metrics::LinkMetrics as _;
use kvraft::node::metrics::{
    LeaseFigures as _, NodeFigures as _, NodeMetrics as _, Seen as _, SnapshotFigures as _,
};
use kvraft::node::operator_desk::OperatorDesk as _;
use kvraft::node::order_metrics::OrderMetrics as _;
use kvraft::node::outgoing::{
    Measured as _, Outgoing as _, OutgoingLimits as _, Take as _, Taken as _,
};
use kvraft::node::peer_server::{PeerServer as _, Received as _};
use kvraft::node::peers::Peers as _;
use kvraft::node::reads::Reads as _;
use kvraft::node::recorder::ring::{EXTENSION as _, Ring as _, files as _};
use kvraft::node::recorder::{
    FILE_BYTES as _, Options as _, RING_BYTES as _, Recorder as _, ring as _,
};
use kvraft::node::sender::{PEER_LIMITS as _, PeerLink as _, Sender as _};
use kvraft::node::snapshot_file::SnapshotFile as _;
use kvraft::node::status::{Window as _, readiness as _};
use kvraft::node::stop::Stop as _;
use kvraft::node::watch_metrics::WatchMetrics as _;
use kvraft::node::{
    DirectoryLock as _, EXIT_CONFIGURATION as _, LockError as _, LogFile as _, NodeError as _,
    chronicle as _, client_metrics as _, client_server as _, clock as _, control_server as _,
    desk as _, etcd_metrics as _, event_loop as _, faults as _, grpc_backend as _, inbox as _,
    init as _, join as _, link_metrics as _, metrics as _, operator_desk as _, order_metrics as _,
    outgoing as _, peer_server as _, peers as _, reads as _, recorder as _, run as _, sender as _,
    snapshot_file as _, status as _, stop as _, watch_metrics as _,
};
use kvraft::observe::log::{
    BURST as _, Lines as _, REFILL as _, Standing as _, in_words as _, readable as _,
    subscriber as _,
};
use kvraft::observe::trace::{current as _, of_environment as _, of_headers as _, within as _};
use kvraft::observe::{
    COMMIT as _, Figures as _, FiguresError as _, Guest as _, GuestBody as _, HttpError as _,
    HttpLimits as _, HttpServer as _, LATENCY_BUCKETS as _, MetricError as _, Observed as _,
    Registry as _, Table as _, VERSION as _, log as _, metrics as _, trace as _,
};
use kvraft::quota::{DEFAULT_BYTES as _, Quota as _};
use kvraft::record::digest::of as _;
use kvraft::record::{
    CORE as _, Damage as _, Divergence as _, Ending as _, FORMAT as _, Header as _, MAX_FILE as _,
    Reader as _, Record as _, Replayed as _, Seen as _, State as _, Unreadable as _,
    begin_file as _, block as _, digest as _, replay as _, write_record as _,
};
use kvraft::replica::agreement::Agreement as _;
use kvraft::replica::announcing::Announcing as _;
use kvraft::replica::deadlines::{Deadlines as _, LONGEST_STEP as _, NOTE_EVERY as _};
use kvraft::replica::fetch::Fetch as _;
use kvraft::replica::forgetting::Forgetting as _;
use kvraft::replica::install::Installing as _;
use kvraft::replica::leases::Leases as _;
use kvraft::replica::members::{
    MemberOrder as _, MemberRefusal as _, MemberResult as _, Membership as _, Reach as _,
};
use kvraft::replica::orders::Orders as _;
use kvraft::replica::pending::{
    Origin as _, Pending as _, PendingRequests as _, Seen as _, Stage as _,
};
use kvraft::replica::quota::Limit as _;
use kvraft::replica::repair::Repairing as _;
use kvraft::replica::snapshots::Snapshots as _;
use kvraft::replica::supply::{Asked as _, Lending as _, Reader as _};
use kvraft::replica::upgrade::Upgrade as _;
use kvraft::replica::{
    Consistency as _, Counters as _, Event as _, Fatal as _, LeaseAsk as _, MemberOrder as _,
    MemberRefusal as _, MemberResult as _, Observation as _, OpenReport as _, Options as _,
    Order as _, OrderResult as _, Output as _, PeerMessage as _, Place as _, Recorder as _,
    Refused as _, RepairStatus as _, RepairVerdict as _, Replica as _, ReplicaStatus as _,
    Request as _, Response as _, Samples as _, Stage as _, Stopwatch as _, Traced as _,
    agreement as _, announcing as _, deadlines as _, fetch as _, forgetting as _, install as _,
    keep_alive as _, leases as _, members as _, orders as _, pending as _, quota as _, repair as _,
    snapshots as _, supply as _, upgrade as _,
};
use kvraft::retention::{DEFAULT_REVISIONS as _, MAX_PAST_BYTES as _, Retention as _};
use kvraft::rpc::client::{
    Asked as _, DEFAULT_TIMEOUT as _, Hello as _, MAX_REQUEST_BYTES as _, MAX_TIMEOUT as _,
    read_request as _, read_response as _, request_size as _, response_size as _,
    write_request as _, write_response as _,
};
use kvraft::rpc::peer::{
    Batch as _, MAX_ENTRIES as _, MAX_MESSAGES as _, MAX_NUMBER as _, read_batch as _, size as _,
    write_batch as _,
};
use kvraft::rpc::{
    Connection as _, Limits as _, Listener as _, Seldom as _, Served as _, Server as _,
    ServerCounters as _, ServerOptions as _, Stream as _, TransportError as _, client as _,
    connect as _, listen as _, listen_within as _, peer as _, serve as _,
};
use kvraft::scenario::deed::{Deed as _, Order as _, parse as _};
use kvraft::scenario::director::{Director as _, Sight as _};
use kvraft::scenario::expectation::{Calls as _, Expectation as _, parse as _, phrases as _};
use kvraft::scenario::judge::{Finding as _, Held as _, judge as _};
use kvraft::scenario::lint::{check as _, check_cluster as _};
use kvraft::scenario::mistake::{Mistake as _, Place as _, Source as _, nearest as _};
use kvraft::scenario::moment::{
    Condition as _, Moment as _, PHRASES as _, parse as _, parse_count as _,
};
use kvraft::scenario::script::{Expected as _, Of as _, Scenario as _, Step as _, Workload as _};
use kvraft::scenario::timeline::{Answered as _, Timeline as _};
use kvraft::scenario::{
    Answered as _, Director as _, Finding as _, Held as _, Mistake as _, Of as _, Scenario as _,
    Sight as _, Source as _, Step as _, Timeline as _, Workload as _, deed as _, director as _,
    expectation as _, judge as _, lint as _, mistake as _, moment as _, read as _, script as _,
    timeline as _,
};
use kvraft::schema::{
    client_capnp as _, control_capnp as _, kv_capnp as _, log_capnp as _, peer_capnp as _,
};
use kvraft::sim::clients::Clients as _;
use kvraft::sim::coverage::{Coverage as _, Seen as _};
use kvraft::sim::faults::InForce as _;
use kvraft::sim::flavour::{Bias as _, KINDS as _, Kind as _, Plan as _, schedule as _};
use kvraft::sim::node::{CLUSTER as _, Node as _};
use kvraft::sim::properties::check_quorum::{RULE as _, leads_since as _};
use kvraft::sim::properties::durability::{
    Promises as _, RULE as _, entry_is_durable as _, recovered as _, vote_is_durable as _,
};
use kvraft::sim::properties::election_safety::{ElectionSafety as _, ONE_VOTE as _, RULE as _};
use kvraft::sim::properties::exactly_once::{ExactlyOnce as _, RULE as _};
use kvraft::sim::properties::expectation::{RULE as _, disappointed as _};
use kvraft::sim::properties::leader_append_only::{RULE as _, check as _};
use kvraft::sim::properties::leader_completeness::{RULE as _, check as _};
use kvraft::sim::properties::linearizability::{
    RULE as _, answer_is_fresh as _, history_is_linearizable as _,
};
use kvraft::sim::properties::log_matching::{LogMatching as _, RULE as _, follows_snapshot as _};
use kvraft::sim::properties::mirror::{Chain as _, Log as _, Mirror as _, Tail as _};
use kvraft::sim::properties::pre_vote::{RULE as _, deposes as _};
use kvraft::sim::properties::progress::RULE as _;
use kvraft::sim::properties::replica_equality::{RULE as _, ReplicaEquality as _};
use kvraft::sim::properties::soundness::RULE as _;
use kvraft::sim::properties::state_machine_safety::{Committed as _, FOR_EVER as _, RULE as _};
use kvraft::sim::properties::transfer::{RULE as _, hands_over as _};
use kvraft::sim::properties::{
    Broken as _, Checked as _, Properties as _, Rule as _, check_quorum as _, durability as _,
    election_safety as _, exactly_once as _, expectation as _, leader_append_only as _,
    leader_completeness as _, linearizability as _, log_matching as _, mirror as _, pre_vote as _,
    progress as _, replica_equality as _, soundness as _, state_machine_safety as _, transfer as _,
};
use kvraft::sim::schedule::{
    ClientPlan as _, Errand as _, Fault as _, Loss as _, Schedule as _, Setting as _, Target as _,
    What as _, When as _,
};
use kvraft::sim::scripts::Script as _;
use kvraft::sim::shrink::{MAX_LIVES as _, shrink as _};
use kvraft::sim::stage::faults::refusals as _;
use kvraft::sim::stage::{Stage as _, faults as _};
use kvraft::sim::steering::{Steering as _, steering as _};
use kvraft::sim::story::Story as _;
use kvraft::sim::words::{
    class_and_size as _, command as _, configuration as _, consensus as _, entry as _,
    is_worth_telling as _, letter as _, observation as _, payload as _, request as _,
    response as _, span as _, write as _,
};
use kvraft::sim::world::{Happening as _, Letter as _, World as _, unsound as _};
use kvraft::sim::{
    Bias as _, Broken as _, Coverage as _, Plan as _, Report as _, Rule as _, Schedule as _,
    Seen as _, Setting as _, clients as _, coverage as _, draw as _, faults as _, flavour as _,
    live as _, node as _, operators as _, peace as _, properties as _, run as _, schedule as _,
    scripts as _, shrink as _, stage as _, steering as _, story as _, telling as _, turns as _,
    words as _, world as _,
};
use kvraft::storage::disk::{
    Completion as _, Disk as _, DiskError as _, DiskErrorKind as _, FileName as _, Operation as _,
    OperationId as _, Outcome as _, Times as _,
};
use kvraft::storage::file_disk::{Ailment as _, FileDisk as _, FileView as _};
use kvraft::storage::format::{
    EntryKind as _, GroupEncoder as _, HEADER_LEN as _, HEALED_FILE as _, HeaderError as _,
    Identity as _, MARK_LEN as _, MAX_PAYLOAD as _, Mark as _, NEXT_FILE as _, OLD_MARK_LEN as _,
    RECORD_HEADER_LEN as _, RESERVE as _, RecordHeader as _, RecordKind as _, SEAL_LEN as _,
    Salt as _, SegmentHeader as _, Summary as _, VERSION as _, VOID_BEFORE as _, decode_mark as _,
    parse_segment_name as _, record_len as _, segment_name as _, two_numbers as _,
};
use kvraft::storage::inspect::{
    Inspection as _, RecordSeen as _, SegmentSeen as _, SnapshotSeen as _, inspect as _,
};
use kvraft::storage::log::SegmentLog as _;
use kvraft::storage::memory_disk::{Crash as _, MemoryDisk as _};
use kvraft::storage::snapshot_format::{
    END_LEN as _, Item as _, MAX_PART as _, MAX_SNAPSHOT_HEADER as _, PART_HEADER_LEN as _,
    Piece as _, RECEIVING_FILE as _, SNAPSHOT_VERSION as _, SnapshotDamage as _,
    SnapshotDecoder as _, SnapshotEncoder as _, SnapshotSalt as _, TAKING_FILE as _,
    decode_piece as _, decode_snapshot_header as _, parse_snapshot_name as _, snapshot_name as _,
};
use kvraft::storage::{
    Ailment as _, Completion as _, Crash as _, Damaged as _, Disk as _, DiskError as _,
    DiskErrorKind as _, FileDisk as _, FileName as _, FileView as _, Identity as _,
    InvalidTrouble as _, LogError as _, LogEvent as _, LogOptions as _, LogStatus as _,
    MemoryDisk as _, Operation as _, OperationId as _, Outcome as _, Recovered as _,
    SegmentLog as _, Tear as _, Times as _, Trouble as _, disk as _, file_disk as _, format as _,
    inspect as _, log as _, memory_disk as _, record_len as _, snapshot_format as _,
};
use kvraft::supervisor::backup::{
    BackupError as _, Check as _, Facts as _, inspect as _, restore as _,
};
use kvraft::supervisor::console::{Token as _, TokenError as _};
use kvraft::supervisor::events::{EventLog as _, KINDS as _};
use kvraft::supervisor::launch::{
    DEFAULT_NODES as _, LaunchError as _, Receipt as _, Start as _, Until as _, Wanted as _,
    connect as _, connect_or_adopt as _, connect_or_resume as _, create as _, down as _,
    look_until_clean as _, purge as _, start as _, wait as _, what_is_missing as _,
};
use kvraft::supervisor::lifecycle::{
    Do as _, EXIT_REFUSED as _, Exit as _, Lifecycle as _, Reason as _, Signal as _,
};
use kvraft::supervisor::offline::{
    Held as _, OfflineError as _, append_configuration as _, look as _, seed as _,
};
use kvraft::supervisor::ops::files::{Labels as _, Places as _, Target as _, Targets as _};
use kvraft::supervisor::ops::windows::shortened as _;
use kvraft::supervisor::ops::{SideCar as _, files as _, windows as _};
use kvraft::supervisor::process::{Identity as _, Process as _, boot as _, running as _};
use kvraft::supervisor::receipt::{Leftovers as _, look as _, supervisor_of as _};
use kvraft::supervisor::recover::{
    Plan as _, RecoverError as _, Recovered as _, Recovery as _, Survivor as _, plan as _,
};
use kvraft::supervisor::spawn::{
    NoProgram as _, detached as _, last_lines as _, last_lines_from as _, program as _,
    words_file as _,
};
use kvraft::supervisor::state::{
    Mode as _, NodeRecord as _, Retirement as _, StateError as _, StateFile as _,
};
use kvraft::supervisor::{
    DaemonError as _, Ended as _, Options as _, backup as _, console as _, events as _, guard as _,
    launch as _, lifecycle as _, offline as _, ops as _, process as _, receipt as _, recover as _,
    run as _, spawn as _, state as _,
};
use kvraft::testing::{Builder as _, Cluster as _, PATIENCE as _, TestError as _};
use kvraft::trial::casualties::{Casualties as _, Installed as _, Toll as _};
use kvraft::trial::client::perform as _;
use kvraft::trial::drill::deeds::{Deed as _, deed as _};
use kvraft::trial::drill::exercise::{EXERCISES as _, Exercise as _, Remedy as _, exercise as _};
use kvraft::trial::drill::{
    Drill as _, Plan as _, Score as _, call_off as _, deeds as _, exercise as _, may_begin as _,
};
use kvraft::trial::errand::{Errand as _, carry_out as _};
use kvraft::trial::etcd::perform as _;
use kvraft::trial::finish::{Concluded as _, EQUAL as _, conclude as _, is_whole as _};
use kvraft::trial::generator::{Generator as _, Keys as _, beneath_locks as _, leases as _};
use kvraft::trial::lives::{Lives as _, doubt as _};
use kvraft::trial::load::{Left as _, Load as _};
use kvraft::trial::lock_service::{acquire as _, release as _};
use kvraft::trial::nemesis::plan::{Plan as _, Planned as _, Round as _};
use kvraft::trial::nemesis::table::{Row as _, TABLE as _, row as _};
use kvraft::trial::nemesis::{Injury as _, Nemesis as _, heal_all_of as _, plan as _, table as _};
use kvraft::trial::onlookers::{Onlookers as _, Seen as _, Stand as _};
use kvraft::trial::performance::{GLANCE as _, Performance as _, Told as _};
use kvraft::trial::recorder::{
    Asked as _, Ended as _, Progress as _, Recorder as _, Recording as _,
};
use kvraft::trial::report::html as _;
use kvraft::trial::run::{Setup as _, Trial as _, TrialError as _};
use kvraft::trial::site::Site as _;
use kvraft::trial::statistics::{
    Curves as _, Gap as _, Latency as _, Leaders as _, Led as _, OfKind as _, Spread as _,
    Statistics as _,
};
use kvraft::trial::tape::{Tape as _, Upset as _};
use kvraft::trial::verdict::{
    About as _, Expectation as _, Judgement as _, Record as _, Unmet as _, Verdict as _,
};
use kvraft::trial::watch::{Leadership as _, Watch as _};
use kvraft::trial::wish::Wish as _;
use kvraft::trial::workload::{Kind as _, Reads as _, Workload as _};
use kvraft::trial::{
    Expectation as _, Injury as _, Judgement as _, Kind as _, Leadership as _, Load as _,
    Nemesis as _, Performance as _, Reads as _, Record as _, Setup as _, Site as _,
    Statistics as _, Tape as _, Trial as _, TrialError as _, Verdict as _, Watch as _,
    Workload as _, casualties as _, client as _, drill as _, errand as _, etcd as _, finish as _,
    generator as _, lives as _, load as _, lock_service as _, nemesis as _, onlookers as _,
    performance as _, recorder as _, report as _, run as _, site as _, statistics as _, tape as _,
    verdict as _, watch as _, wish as _, workload as _,
};
use kvraft::types::{
    ClusterId as _, Instant as _, LeaseId as _, LogIndex as _, NodeId as _, Random as _,
    Revision as _, Seq as _, Term as _, Ticket as _, TraceContext as _,
};
use kvraft::units::{
    parse_duration as _, parse_jump as _, parse_positive_duration as _, parse_share as _,
    parse_size as _, short_duration as _, short_size as _, timestamp as _, unix_days as _,
};
use kvraft::verify::cells::{
    ALIVE as _, Cells as _, Facet as _, State as _, Step as _, Told as _, check_within as _,
};
use kvraft::verify::generate::{Plan as _, generate as _};
use kvraft::verify::history::{
    BadLine as _, Call as _, Change as _, Count as _, Deed as _, Event as _, FUNCTIONS as _,
    Found as _, History as _, Key as _, Kind as _, MAX_LINE as _, MAX_OPERATIONS as _, Moment as _,
    Operation as _, Outcome as _, Reader as _, Step as _, Type as _,
};
use kvraft::verify::judge::{
    Expiry as _, Judged as _, Limits as _, Property as _, Subject as _, Violation as _, Why as _,
    judge as _,
};
use kvraft::verify::linearizable::{
    Budget as _, Model as _, Operation as _, Verdict as _, check_within as _,
};
use kvraft::verify::model::{Model as _, Operation as _};
use kvraft::verify::register::{
    Action as _, History as _, Told as _, check as _, check_within as _,
};
use kvraft::verify::shrink::{Item as _, Part as _, one_key as _, shrink as _, together as _};
use kvraft::verify::story::{Story as _, Told as _, shown_value as _, tell as _, why_not as _};
use kvraft::verify::values::{State as _, Values as _};
use kvraft::verify::{
    cells as _, generate as _, history as _, judge as _, linearizable as _, model as _,
    register as _, shrink as _, story as _, values as _,
};
use kvraft::{
    chaos as _, cli as _, client as _, codec as _, config as _, consensus as _, control as _,
    etcd_client as _, grpc as _, kv as _, link as _, museum as _, node as _, observe as _,
    quota as _, record as _, replica as _, retention as _, rpc as _, scenario as _, schema as _,
    sim as _, storage as _, supervisor as _, testing as _, trial as _, types as _, units as _,
    verify as _,
};
