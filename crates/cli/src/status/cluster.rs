//! What needs an operator in the whole cluster. It lists the same problems as the dashboard's Overview.

use catga_runtime::FindingCode;
use serde_json::{Value, json};

use crate::client::Call;
use crate::node::NodeApi;
use crate::output::{items, printable, text};

/// The `state` of the cluster and its `problems`, or why they are unknown.
pub(super) async fn read(api: &mut NodeApi) -> Value {
    let why = match api.send_as_operator(Call::get("/cluster/nodes")).await {
        Ok(answer) if answer.value()["nodes"].is_array() => return summary(&answer.value()),
        Ok(answer) => format!("/cluster/nodes responds with {}; ask each node", answer.status),
        Err(error) => error.detail.replace('\n', "; "),
    };
    json!({ "state": "unknown", "isComplete": false, "detail": why })
}

fn summary(nodes: &Value) -> Value {
    let mut problems = Vec::new();
    let mut silent = Vec::new();
    for member in items(&nodes["nodes"]).iter().filter(|it| it["report"].is_null()) {
        let is_gone = matches!(text(&member["missing"]), "silent" | "stopping");
        let message = if is_gone { "it does not answer" } else { "its findings are unknown" };
        silent.extend(is_gone.then_some(&member["name"]));
        let code = &member["missing"];
        let nodes = [&member["name"]];
        problems.push(
            json!({ "code": code, "nodes": nodes, "message": message, "needsOperator": is_gone }),
        );
    }
    let is_complete = problems.is_empty() && nodes["unasked"] == 0;
    for finding in items(&nodes["findings"]) {
        let code = text(&finding["code"]);
        let node = &finding["node"];
        let parameters = &finding["parameters"];
        if code == FindingCode::MemberUnreachable.as_str()
            && silent.contains(&&parameters["member"])
        {
            continue;
        }
        let mut alike =
            problems.iter_mut().filter(|it| it["code"] == code && it["parameters"] == *parameters);
        match alike.find_map(|it| it["nodes"].as_array_mut().filter(|it| !it.contains(node))) {
            Some(nodes) => nodes.push(node.clone()),
            None => problems.push(json!({
                "code": code, "parameters": parameters, "nodes": [node], "message": finding["message"],
                "needsOperator": !FindingCode::is_notice(code),
            })),
        }
    }
    json!({ "state": nodes["state"], "isComplete": is_complete, "problems": problems })
}

/// A line about the `cluster`, and one for each problem.
pub(super) fn lines(cluster: &Value) -> String {
    let state = text(&cluster["state"]);
    let problems = items(&cluster["problems"]);
    let mut lines = match (state, problems.iter().filter(|it| it["needsOperator"] == true).count())
    {
        ("unknown", _) => format!("Only this node was checked: {}", text(&cluster["detail"])),
        ("serving", 0) if cluster["isComplete"] == false => "The cluster serves".to_owned(),
        ("serving", 0) => "The cluster serves, and nothing needs an operator".to_owned(),
        ("serving", _) => "The cluster serves, but needs an operator".to_owned(),
        _ => format!("The cluster does not serve: {state}"),
    };
    for it in problems {
        let nodes = Vec::from_iter(items(&it["nodes"]).iter().map(text)).join(", ");
        let kind = if it["needsOperator"] == true { "" } else { "notice: " };
        lines += &format!(
            "\n- {kind}{} ({nodes}): {}",
            text(&it["code"]),
            printable(text(&it["message"]))
        );
    }
    lines
}
