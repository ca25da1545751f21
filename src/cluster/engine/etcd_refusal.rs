//! etcd's refusals of a change of its members, and the steps that an operator must take first.

use std::time::Duration;

use super::RefusedChange;

/// etcd counts a voter as connected five seconds after it has reached it. A refusal that lasts much
/// longer is therefore not caused by a recent start or election.
pub const SETTLING_TIME: Duration = Duration::from_secs(10);

/// True if the voters that run would be a majority even with one more member. Since 3.5.30 and
/// 3.6.11, etcd asks no more of an addition. Earlier versions need every voter.
pub fn can_grow(voters: usize, down: usize) -> bool {
    2 * voters.saturating_sub(down) > voters + 1
}

/// Returns the advice for a refusal that waiting cannot end.
pub fn explain(refused: &RefusedChange<'_>) -> Option<String> {
    let RefusedChange { message, is_addition, lasted, voters, down, cut_off, learners } = refused;
    if message.contains("too many learner") {
        let learner = learners.first().map_or("ID", String::as_str);
        return Some(format!(
            "etcd allows no further learner, and nothing was changed: first use `member \
             promote {learner}` or `member remove {learner}`"
        ));
    }
    if message.contains("not enough started members") {
        return Some(format!(
            "nothing was changed ({message}): first start or remove the members that were added \
             but have never run"
        ));
    }
    if !message.contains("unhealthy cluster") {
        return None;
    }
    let has_settled = *lasted >= SETTLING_TIME;
    let is_hopeless = *is_addition && !can_grow(*voters, down.len());
    let (absent, state, repair) = match (down.first(), cut_off.first()) {
        (Some(node), _) if is_hopeless || has_settled => (node, "down", "start it"),
        (_, Some(node)) if has_settled => (node, "cut off from the leader", "repair its links"),
        _ => return None,
    };
    let change = if *is_addition { "adds no member" } else { "does not remove this member" };
    Some(format!(
        "this etcd {change} while the member {absent} is {state}, and nothing was changed: first \
         {repair}, or, if its data is lost, use `member remove {absent}`; then try again"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_may_only_be_young_is_given_time() {
        let advice = |down: &[&str], cut_off: &[&str], is_addition, seconds| {
            let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
            explain(&RefusedChange {
                message: "etcdserver: unhealthy cluster",
                is_addition,
                lasted: Duration::from_secs(seconds),
                voters: 3,
                down: names(down),
                cut_off: names(cut_off),
                learners: Vec::new(),
            })
        };
        assert!(advice(&["3"], &[], true, 0).unwrap().contains("member 3 is down"));
        assert_eq!(advice(&["3"], &[], false, 0), None);
        assert_eq!(advice(&[], &["2"], true, 0), None);
        assert!(advice(&[], &["2"], true, 10).unwrap().contains("member 2 is cut off"));
        assert_eq!(advice(&[], &[], true, 60), None);
    }

    #[test]
    fn an_addition_is_given_time_if_the_larger_cluster_would_have_a_majority() {
        let is_given_up = |voters, down, seconds| {
            let refused = RefusedChange {
                message: "etcdserver: unhealthy cluster",
                is_addition: true,
                lasted: Duration::from_secs(seconds),
                voters,
                down: (1..=down).map(|node: u32| node.to_string()).collect(),
                cut_off: Vec::new(),
                learners: Vec::new(),
            };
            explain(&refused).is_some()
        };
        assert!(!is_given_up(4, 1, 0) && !is_given_up(5, 1, 0));
        assert!(is_given_up(5, 2, 0));
        assert!(is_given_up(5, 1, 10), "an older etcd goes on refusing");
    }
}
