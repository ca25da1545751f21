//! etcd's refusals of a change of its members, and the steps that an operator must take first.

use std::time::Duration;

use super::RefusedChange;
use kvraft_core_api::roster::{Absence, Member, MemberRole, Roster};
use kvraft_types::NodeId;

/// etcd counts a voter as connected five seconds after it has reached it. A refusal that lasts much
/// longer is therefore not caused by a recent start or election.
pub const SETTLING_TIME: Duration = Duration::from_secs(10);

/// True if the voters that run would be a majority even with one more member. Since 3.5.30 and
/// 3.6.11, etcd asks no more of an addition. Earlier versions need every voter.
pub fn can_grow(roster: &Roster) -> bool {
    let new = Member { node: NodeId(0), role: MemberRole::Voter, absence: Some(Absence::Down) };
    Roster::of(roster.model(), [roster.members(), &[new]].concat()).has_quorum()
}

/// Returns the advice for a refusal that waiting cannot end.
pub fn explain(refused: &RefusedChange<'_>) -> Option<String> {
    let RefusedChange { message, is_addition, lasted, roster, name } = refused;
    if message.contains("too many learner") {
        let learners = roster.members().iter().filter(|member| member.role == MemberRole::Learner);
        let learner = learners.map(|member| name(member.node)).next().unwrap_or("ID".to_owned());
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
    let running =
        roster.after_return(|absence| absence.is_passing() || absence == Absence::Starting);
    let is_hopeless = *is_addition && !can_grow(&running);
    let (absent, state, repair) =
        match (running.absent_voters().next(), roster.absent_voters().next()) {
            (Some(member), _) if is_hopeless || has_settled => (member, "down", "start it"),
            (_, Some(member)) if has_settled => {
                (member, "cut off from the leader", "repair its links")
            }
            _ => return None,
        };
    let absent = name(absent.node);
    let change = if *is_addition { "adds no member" } else { "does not remove this member" };
    Some(format!(
        "this etcd {change} while the member {absent} is {state}, and nothing was changed: first \
         {repair}, or, if its data is lost, use `member remove {absent}`; then try again"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Absence::{Behind, Down};
    use kvraft_core_api::{Configuration, FaultModel};

    /// Returns the advice for `voters`, the first of which have the `absences`.
    fn advice(
        voters: u64,
        absences: &[Absence],
        is_addition: bool,
        seconds: u64,
    ) -> Option<String> {
        let voters = (1..=voters).map(NodeId).collect();
        let configuration = Configuration { voters, ..Configuration::default() };
        let absence = |node: NodeId| absences.get(node.0 as usize - 1).copied();
        explain(&RefusedChange {
            message: "etcdserver: unhealthy cluster",
            is_addition,
            lasted: Duration::from_secs(seconds),
            roster: &Roster::new(FaultModel::Crash, &configuration, absence),
            name: &|node| node.to_string(),
        })
    }

    #[test]
    fn a_cluster_that_may_only_be_young_is_given_time() {
        assert!(advice(3, &[Down], true, 0).unwrap().contains("member 1 is down"));
        assert_eq!(advice(3, &[Down], false, 0), None);
        assert_eq!(advice(3, &[Behind], true, 0), None);
        assert!(advice(3, &[Behind], true, 10).unwrap().contains("member 1 is cut off"));
        assert_eq!(advice(3, &[], true, 60), None);
    }

    #[test]
    fn an_addition_is_given_time_if_the_larger_cluster_would_have_a_majority() {
        assert!(advice(4, &[Down], true, 0).is_none() && advice(5, &[Down], true, 0).is_none());
        assert!(advice(5, &[Down, Down], true, 0).is_some());
        assert!(advice(5, &[Down], true, 10).is_some(), "an older etcd goes on refusing");
    }
}
