pub use kvraft_text::units::{
    parse_date, parse_duration, parse_fraction as parse_share, parse_fraction, parse_jump,
    parse_positive_duration, parse_rate, parse_size, parse_timestamp, short_duration, short_size,
    timestamp, unix_days,
};
