//! A group on slow links stops making blocks when its work is done.

use std::time::Duration;

use kvraft_types::NodeId;

use crate::group::{Group, Setup};

#[test]
fn an_idle_group_comes_to_rest_whatever_the_delay() {
    for millis in [10, 40, 60, 70, 100, 140, 200, 450, 1000] {
        let delay = Duration::from_millis(millis);
        let mut group = Group::new(4, Setup::default());
        group.request(NodeId(1), Some("x=1".to_owned()));
        let mut blocks_after = |hops| {
            (0..hops).for_each(|_| group.hop_slowly(delay));
            group.blocks.len()
        };
        assert_eq!(blocks_after(60), blocks_after(60), "with a delay of {delay:?}");
        assert!(group.take_trace().contains("acknowledges x=1"), "with a delay of {delay:?}");
    }
}
