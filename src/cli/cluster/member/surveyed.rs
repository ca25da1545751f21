//! `kvctl member list` for members that have told their own state.

use serde_json::json;

use crate::Global;
use crate::cluster::surveyed::state;
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_types::NodeId;

pub fn list(global: &Global, survey: &Survey) -> Result<(), Failure> {
    let ((leader, term), mut members) = (survey.leadership(), survey.members.iter());
    let role = |it: &SurveyedMember| if it.listed.is_learner { "learner" } else { "voter" };
    match global.output {
        Format::Json => output::json(&json!({
            "engine": "etcd",
            "leader": leader,
            "term": term,
            "members": Vec::from_iter(members.map(|it| json!({
                "node": it.listed.id,
                "name": it.listed.name,
                "role": role(it),
                "state": state(it),
                "peer_urls": it.listed.peer_ur_ls,
                "client_urls": it.listed.client_ur_ls,
            }))),
        })),
        Format::Name => members.try_for_each(|it| output::verbatim(it.listed.id.to_string())),
        Format::Table => {
            let mut table =
                Table::new(&["id", "hex", "name", "role", "state", "address"]).optional(&["id"]);
            for member @ SurveyedMember { listed, .. } in members {
                let leads = if leader == Some(NodeId(listed.id)) { " (leader)" } else { "" };
                table.add_row([
                    listed.id.to_string(),
                    format!("{:x}", listed.id),
                    listed.name.clone(),
                    format!("{}{leads}", role(member)),
                    state(member).to_owned(),
                    listed.peer_ur_ls.join(","),
                ]);
            }
            table.print()
        }
    }
}
