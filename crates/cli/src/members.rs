//! Lists and changes the members of a cluster.

use std::time::Duration;

use clap::Subcommand;
use hyper::StatusCode;

use crate::client::Call;
use crate::node_name::node_name;
use crate::operator::{Target, encoded};
use crate::output::{add_row, table};
use crate::{Done, Output, Program, Status};

/// How long a node may take to change the members.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The commands about members.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MembersCommand {
    /// List the members; the default.
    List,
    /// Promote a learner to a voter, once it has caught up.
    Promote {
        /// The learner.
        #[arg(value_parser = node_name)]
        name: String,
    },
    /// Remove a member, which may be unreachable. To add it again, start it with an empty directory.
    Remove {
        /// The member.
        #[arg(value_parser = node_name)]
        name: String,
    },
    /// Transfer leadership to a member.
    Lead {
        /// The member.
        #[arg(value_parser = node_name)]
        name: String,
    },
}

pub(crate) async fn run(program: &Program, command: MembersCommand, target: &Target) -> Done {
    let mut api = target.connect_with(TIMEOUT).await?;
    let (call, removed) = match command {
        MembersCommand::List => return list(&api.status().await?, target.output),
        MembersCommand::Promote { name } => (Call::post(path_of(&name) + "/promote", &()), None),
        MembersCommand::Lead { name } => (Call::post(path_of(&name) + "/lead", &()), None),
        MembersCommand::Remove { name } => (Call::delete(path_of(&name)), Some(name)),
    };
    // A removed node no longer knows the other members.
    let before = match removed {
        Some(name) => Some(api.status().await?).filter(|status| status.node_id == name),
        None => None,
    };
    api.request(call, StatusCode::NO_CONTENT).await?;
    match before {
        Some(removed) => report_removal(program, &removed, target.output),
        None => list(&api.status().await?, target.output),
    }
}

/// Reports that the cluster removed the node that ran the command, and names another one.
fn report_removal(program: &Program, removed: &Status, output: Output) -> Done {
    let others = removed.members.iter().filter(|member| member.id != removed.node_id);
    let others: Vec<_> = others.cloned().collect();
    let next = others.iter().find_map(|member| member.endpoint.clone());
    output.write(&serde_json::to_value(others)?, || {
        let gone = format!("{} is no longer a member, and its process exits", removed.node_id);
        let next = next
            .map(|at| format!("\nto list the other members: {} members --at {at}", program.name));
        gone + &next.unwrap_or_default()
    })
}

/// The path of a member, whose name is one segment of it.
fn path_of(member: &str) -> String {
    format!("/cluster/members/{}", encoded(member))
}

fn list(status: &Status, output: Output) -> Done {
    output.write(&serde_json::to_value(&status.members)?, || {
        let mut table = table(&["member", "endpoint", "role", "status", "engine"]);
        for member in &status.members {
            let endpoint = member.endpoint.as_deref().unwrap_or_default();
            let engine = member.engine_version;
            add_row(&mut table, &[&member.id, &endpoint, &member.role(), &member.status, &engine]);
        }
        let table = crate::table::fitted(&table);
let active = status.engine_version;
        if status.members.iter().any(|member| member.engine_version > active) { format!(
                "{table}\nengine version {active} is active; the cluster activates a newer one when all \
                 members support it"
            ) } else { table }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_segment_of_a_path() {
        assert_eq!(path_of("node2"), "/cluster/members/node2");
        assert_eq!(path_of("node2?x"), "/cluster/members/node2%3Fx");
        assert_eq!(path_of("../a b#ä"), "/cluster/members/%2E%2E%2Fa%20b%23%C3%A4");
    }
}
