//! The findings of a member, and what viewers may see of them.

use std::collections::BTreeMap;

use catga_operator_api::monitoring::NodeFinding;
use catga_runtime::{Finding, FindingCode};

use crate::answers::clip;

/// The most findings that a node reports.
const FINDINGS_MAX: usize = 100;

const MESSAGE_BYTES_MAX: usize = 1000;
const PARAMETER_BYTES_MAX: usize = 200;

/// The kinds of work whose name is a declaration. The name of a task may contain an address.
const DECLARED_WORK: &[&str] = &["subscriber", "inbox", "outbox", "table", "projection"];

/// The first findings of `node`. The health begins with those that block it.
pub(crate) fn findings_of(
    node: &str,
    findings: &[Finding],
    omitted: &mut usize,
) -> Vec<NodeFinding> {
    *omitted += findings.len().saturating_sub(FINDINGS_MAX);
    let of = |finding: &Finding| NodeFinding {
        node: node.to_owned(),
        code: finding.code.to_owned(),
        parameters: clipped(&finding.parameters),
        since_ms: finding.since.as_millis(),
        blocking: finding.is_blocking,
        message: clip(&finding.message, MESSAGE_BYTES_MAX),
    };
    findings.iter().take(FINDINGS_MAX).map(of).collect()
}

/// The parameters that viewers may see.
pub(crate) fn public_parameters(finding: &NodeFinding) -> BTreeMap<String, String> {
    let kind = finding.parameters.get("kind");
    let is_declared = kind.is_some_and(|kind| DECLARED_WORK.contains(&kind.as_str()))
        || finding.code == FindingCode::WorkPaused.as_str();
    let mut parameters = BTreeMap::new();
    for (name, value) in &finding.parameters {
        if FindingCode::is_public(&finding.code, name) && (name != "name" || is_declared) {
            parameters.insert(name.clone(), value.clone());
        }
    }
    parameters
}

/// `finding` without anything that may quote data.
pub(super) fn for_viewer(finding: &NodeFinding) -> NodeFinding {
    NodeFinding {
        node: finding.node.clone(),
        code: finding.code.clone(),
        parameters: public_parameters(finding),
        since_ms: finding.since_ms,
        blocking: finding.blocking,
        message: String::new(),
    }
}

fn clipped(parameters: &BTreeMap<&str, String>) -> BTreeMap<String, String> {
    let mut clipped = BTreeMap::new();
    for (name, value) in parameters {
        clipped.insert((*name).to_owned(), clip(value, PARAMETER_BYTES_MAX));
    }
    clipped
}
