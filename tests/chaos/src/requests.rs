//! Sends requests over HTTP and records them in the history.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_check::{Action, Operation, Outcome, Recorder, Rejection, Reply, ReturnedOrder};
use catga_cli::client::{Answer, Call, Client as Connection, RequestError};
use serde::Deserialize;
use serde_json::json;

/// The fields of problem details that the harness uses.
#[derive(Debug, Deserialize)]
struct Problem {
    r#type: String,
    #[serde(default)]
    detail: String,
    code: String,
    outcome: String,
}

/// Error code of a key that is reused with another payload.
const MISMATCH: &str = "payload-mismatch";

#[derive(Debug, Deserialize)]
struct Orders {
    orders: Vec<ReturnedOrder>,
}

/// Returns the HTTP request for `action` on the order of this product.
pub(crate) fn request_for(order: &str, action: &Action) -> Call {
    match action {
        Action::Create { customer, quantity } => Call::post(
            "/orders",
            &json!({ "productId": order, "quantity": quantity, "customerId": customer }),
        ),
        Action::Cancel { id, reason } => {
            Call::post(format!("/orders/{id}/cancel"), &json!({ "reason": reason }))
        }
        Action::Get { id, level, token } => {
            let level = match level {
                catga_check::Level::Local => "local",
                catga_check::Level::Session => "session",
                catga_check::Level::Linearizable => "linearizable",
            };
            let call = Call::get(format!("/orders/{id}")).header("catga-read", level);
            match token {
                Some(token) => call.header("catga-position", token.to_string()),
                None => call,
            }
        }
        Action::List { customer } => {
            let call = Call::get(format!("/orders/customer/{customer}"));
            call.header("catga-read", "linearizable")
        }
    }
}

/// Sends a request and records it and its outcome.
///
/// # Errors
/// If the history cannot be written.
pub(crate) async fn send_recorded(
    recorder: &Recorder,
    node: &mut Connection,
    operation: Operation,
    call: &Call,
    timeout: Duration,
) -> Result<(Operation, Result<Answer, RequestError>)> {
    let mut operation = recorder.invoke(operation).context("record a request")?;
    let answer = match tokio::time::timeout(timeout, node.send(call)).await {
        Ok(answer) => answer,
        Err(_) => Err(RequestError::TimedOut(timeout)),
    };
    operation.outcome = outcome(&operation.action, &answer);
    if let Ok(answer) = &answer {
        operation.visible = answer.visible;
        let position = answer.position.as_ref().and_then(|text| text.parse().ok());
        operation.position = position.filter(|_| operation.is_answered());
    }
    recorder.returned(&mut operation).context("record an outcome")?;
    Ok((operation, answer))
}

/// Retries a request. Returns false if it is not answered within `timeout`.
///
/// # Errors
/// If the history cannot be written.
pub(crate) async fn retry_until_answered(
    recorder: &Recorder,
    node: &mut Connection,
    mut operation: Operation,
    call: &Call,
    timeout: Duration,
) -> Result<bool> {
    let since = Instant::now();
    loop {
        let (returned, _) = send_recorded(recorder, node, operation.clone(), call, timeout).await?;
        if returned.is_answered() || since.elapsed() > timeout {
            return Ok(returned.is_answered());
        }
        operation.attempt += 1;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the outcome from the client's point of view.
fn outcome(action: &Action, answer: &Result<Answer, RequestError>) -> Outcome {
    let answer = match answer {
        Ok(answer) => answer,
        // The request was not sent.
        Err(RequestError::NotConnected(_)) => return Outcome::NotExecuted,
        Err(_) => return Outcome::Unknown,
    };
    if answer.status.is_success() {
        let reply = match action {
            Action::List { .. } => answer.json().map(|Orders { orders }| Reply::Orders(orders)),
            _ => answer.json().map(Reply::Order),
        };
        return reply.map_or_else(|| unexpected(answer), Outcome::Ok);
    }
    let Some(problem) = answer.json::<Problem>() else { return unexpected(answer) };
    match (problem.r#type.starts_with("urn:catga:refusal:"), &*problem.outcome) {
        // Some clients reuse a key with another payload on purpose.
        (false, "not-executed") if problem.code == MISMATCH => Outcome::NotExecuted,
        // Other client errors are unexpected: the checkers report them as wrong rejections.
        (false, "not-executed") if answer.status.is_client_error() && answer.status != 429 => {
            Outcome::Rejected(Rejection { code: problem.code, detail: problem.detail })
        }
        (false, "not-executed") => Outcome::NotExecuted,
        (false, _) => Outcome::Unknown,
        (true, _) => Outcome::Rejected(Rejection { code: problem.code, detail: problem.detail }),
    }
}

/// Returns an unexpected answer as a rejection, which the checkers report.
fn unexpected(answer: &Answer) -> Outcome {
    let detail = String::from_utf8_lossy(&answer.body).into_owned();
    Outcome::Rejected(Rejection { code: format!("status {}", answer.status), detail })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome_of(status: u16, body: &str) -> Outcome {
        let status = status.try_into().expect("a status");
        let (body, position) = (body.to_owned().into(), None);
        let get = Action::Get { id: "1".to_owned(), level: catga_check::Level::Local, token: None };
        outcome(&get, &Ok(Answer { status, body, position, visible: true }))
    }

    #[test]
    fn problem_details_determine_the_outcome() {
        let problem = |kind: &str, outcome: &str| {
            format!(
                r#"{{"type":"urn:catga:{kind}:x","code":"x","detail":"d","outcome":"{outcome}"}}"#
            )
        };
        let rejected =
            Outcome::Rejected(Rejection { code: "x".to_owned(), detail: "d".to_owned() });
        assert_eq!(outcome_of(409, &problem("refusal", "not-executed")), rejected);
        assert_eq!(outcome_of(422, &problem("fault", "not-executed")), rejected);
        assert_eq!(outcome_of(503, &problem("fault", "not-executed")), Outcome::NotExecuted);
        let mismatch = problem("fault", "not-executed")
            .replace(r#""code":"x""#, r#""code":"payload-mismatch""#);
        assert_eq!(outcome_of(422, &mismatch), Outcome::NotExecuted);
        assert_eq!(outcome_of(429, &problem("fault", "not-executed")), Outcome::NotExecuted);
        assert_eq!(outcome_of(504, &problem("fault", "unknown")), Outcome::Unknown);
        assert_eq!(outcome_of(500, &problem("fault", "unknown")), Outcome::Unknown);
        assert!(matches!(outcome_of(200, "no order"), Outcome::Rejected(_)));
    }
}
