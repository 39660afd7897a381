//! What needs an operator in the whole cluster. It lists the same problems as the dashboard's Overview.

use std::collections::BTreeMap;

use catga_operator_api::monitoring::{ClusterNodes, MissingReason};
use catga_runtime::FindingCode;
use serde::Serialize;

use crate::client::Call;
use crate::node::{NodeApi, Reply};
use crate::output::printable;

/// The state of a cluster and its problems, or why they are unknown.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    state: String,
    /// True if every member has reported its findings.
    is_complete: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) problems: Option<Vec<Problem>>,
    /// Why the problems are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<String>,
}

/// A finding with the nodes that report it, or a member without a report.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Problem {
    code: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<BTreeMap<String, String>>,
    nodes: Vec<String>,
    message: String,
    needs_operator: bool,
}

impl Cluster {
    pub(super) async fn read(api: &mut NodeApi) -> Self {
        let why = match api.send_as_operator(Call::get("/cluster/nodes")).await {
            Ok(answer) => match answer.reply() {
                Ok(nodes) => return Self::of(nodes),
                Err(error) if answer.status.is_success() => error.detail,
                Err(_) => format!("/cluster/nodes responds with {}; ask each node", answer.status),
            },
            Err(error) => error.detail.replace('\n', "; "),
        };
        Self { state: "unknown".to_owned(), is_complete: false, problems: None, detail: Some(why) }
    }

    fn of(Reply { body: ClusterNodes { cluster, findings }, json }: Reply<ClusterNodes>) -> Self {
        // The types have no name for a state that only a newer release knows.
        let as_sent = |pointer: &str| {
            json.pointer(pointer).and_then(|word| word.as_str()).unwrap_or_default().to_owned()
        };
        let mut problems = Vec::new();
        let mut silent = Vec::new();
        for (index, member) in cluster.nodes.iter().enumerate() {
            let Some(missing) = member.missing else { continue };
            let is_gone = matches!(missing, MissingReason::Silent | MissingReason::Stopping);
            let message = if is_gone { "it does not answer" } else { "its findings are unknown" };
            silent.extend(is_gone.then_some(&member.name));
            problems.push(Problem {
                code: as_sent(&format!("/nodes/{index}/missing")),
                parameters: None,
                nodes: vec![member.name.clone()],
                message: message.to_owned(),
                needs_operator: is_gone,
            });
        }
        let is_complete = problems.is_empty() && cluster.unasked == 0;

        for finding in findings {
            if finding.code == FindingCode::MemberUnreachable.as_str()
                && finding.parameters.get("member").is_some_and(|member| silent.contains(&member))
            {
                continue;
            }
            let is_alike = |problem: &&mut Problem| {
                problem.code == finding.code
                    && problem.parameters.as_ref() == Some(&finding.parameters)
                    && !problem.nodes.contains(&finding.node)
            };
            match problems.iter_mut().find(is_alike) {
                Some(problem) => problem.nodes.push(finding.node),
                None => problems.push(Problem {
                    needs_operator: !FindingCode::is_notice(&finding.code),
                    code: finding.code,
                    parameters: Some(finding.parameters),
                    nodes: vec![finding.node],
                    message: finding.message,
                }),
            }
        }
        Self { state: as_sent("/state"), is_complete, problems: Some(problems), detail: None }
    }

    /// A line about the cluster, and one for each problem.
    pub(super) fn lines(&self) -> String {
        let problems = self.problems.as_deref().unwrap_or_default();
        let mut lines = if let Some(detail) = &self.detail {
            format!("Only this node was checked: {detail}")
        } else if self.state != "serving" {
            format!("The cluster does not serve: {}", self.state)
        } else if problems.iter().any(|problem| problem.needs_operator) {
            "The cluster serves, but needs an operator".to_owned()
        } else if self.is_complete {
            "The cluster serves, and nothing needs an operator".to_owned()
        } else {
            "The cluster serves".to_owned()
        };
        for Problem { code, nodes, message, needs_operator, .. } in problems {
            let kind = if *needs_operator { "" } else { "notice: " };
            lines += &format!("\n- {kind}{code} ({}): {}", nodes.join(", "), printable(message));
        }
        lines
    }
}
