//! The error responses of operations, with the codes of their rejections.

use std::collections::BTreeSet;

use catga_vocabulary::FaultCode;
use serde_json::Value;

use super::Document;
use super::responses::{add_header, response};
use crate::auth::access::{Audience, Policy};
use crate::openapi::operation::Rejections;
use crate::response::{error_style, problem};
use crate::schema::json::object;
use crate::schema::type_schema::TypeSchema;

/// What the program has said about the errors of its routes.
#[derive(Clone, Copy)]
pub(crate) struct ErrorsDescription<'a> {
    /// None if errors are problem documents.
    pub(crate) body: Option<&'a TypeSchema>,
    /// The status of a message with invalid fields.
    pub(crate) invalid_status: u16,
}

/// The codes of the framework that are no [`FaultCode`], with their statuses.
const ONLY_OVER_HTTP: &[(&str, u16)] = &[
    ("unauthorized", 401),
    ("pass-expired", 401),
    ("pass-revoked", 401),
    ("pass-unknown", 401),
    ("role-too-low", 403),
    ("https-required", 403),
    ("no-route", 404),
    ("method-not-allowed", 405),
    ("body-too-slow", 408),
    ("precondition-failed", 412),
    ("not-json", 415),
    ("unsupported-encoding", 415),
    ("upgrade-required", 426),
    ("rate-limited", 429),
    ("authentication-unavailable", 503),
];

/// The statuses that each route of the program may give.
const ALWAYS: [u16; 6] = [400, 412, 422, 500, 503, 504];

/// The usual reasons for 422. They follow the program's own reason.
const ALSO_422: &str =
    "Or the position is of another journal, or the key was used with another body";

impl Document<'_> {
    /// The error responses of a route of the program. `own` has the statuses of its kind of route.
    pub(super) fn problems(&self, policy: &Policy, own: &[u16], rejections: Rejections) -> Value {
        let has_callers = self.access.callers.is_some();
        let is_guarded =
            (has_callers && !policy.is_anonymous) || policy.audience() == Audience::Operators;
        let has_rate = !self.access.rates.of_all_routes.is_empty();
        let is_limited = has_callers || policy.rate.is_some() || has_rate;
        let has_total = self.access.rates.total.is_some() && policy.audience().has_total_limits();
        let mut statuses: BTreeSet<_> = ALWAYS.iter().chain(own).copied().collect();
        if is_guarded {
            statuses.extend([401, 403]);
        }
        statuses.extend((is_limited || has_total).then_some(429));
        statuses.extend(rejections.unwrap_or_default().iter().map(|(_, kind)| kind.status()));
        let mut responses = other_errors(&|description| self.error(description));
        for status in statuses {
            responses[status.to_string()] = self.problem_with(status, rejections);
        }
        responses
    }

    /// The error responses of a built-in route.
    pub(super) fn built_in_problems(&self) -> Value {
        other_errors(&|description| problem(description, self.problem.clone()))
    }

    /// An error response of a route of the program.
    fn error(&self, description: &str) -> Value {
        let Some(schema) = &self.error_body else {
            return problem(description, self.problem.clone());
        };
        let mut response = response(description, None);
        response["content"][error_style::MEDIA_TYPE]["schema"] = schema.clone();
        response
    }

    fn problem_with(&self, status: u16, rejections: Rejections) -> Value {
        let own = rejections.unwrap_or_default().iter().filter(|(_, kind)| kind.status() == status);
        let own: BTreeSet<_> = own.map(|(code, _)| *code).collect();
        let has_invalid_fields = status == 422 && self.invalid_status == 422;
        let mut description = meaning(status).to_owned();
        if has_invalid_fields {
            description = format!("A field is missing or invalid. {ALSO_422}");
        } else if status == 422 && !own.is_empty() {
            description = format!("A value is not acceptable. {ALSO_422}");
        }
        if !own.is_empty() {
            let quoted: Vec<_> = own.iter().map(|code| format!("`{code}`")).collect();
            description = format!("{description}. Rejections: {}", quoted.join(", "));
        }

        let mut response = self.error(&description);
        if self.error_body.is_none() && !own.is_empty() {
            let mut faults: Vec<_> = codes_of_framework(status).collect();
            if has_invalid_fields {
                faults.push(FaultCode::InvalidMessage.as_str());
            }
            faults.retain(|code| !own.contains(code));
            let codes: Vec<_> = own.iter().copied().chain(faults).collect();
            // A layer of tower may respond with problems of its own.
            let keyword = if self.access.has_layers { "examples" } else { "enum" };
            let code = object! { "type": "string", keyword: codes };
            let own = object! { "type": "object", "properties": object! { "code": code } };
            response = problem(&description, object! { "allOf": [self.problem.clone(), own] });
        }
        if self.error_body.is_some() && status == 503 {
            // A node that is still starting has no routes, and so cannot write the program's body.
            response["content"][problem::MEDIA_TYPE]["schema"] = self.problem.clone();
        }
        match status {
            401 => add_header(&mut response, "WWW-Authenticate", "How to authenticate"),
            429 | 503 => add_header(&mut response, "Retry-After", "The seconds until a retry"),
            _ => {}
        }
        response
    }
}

/// A handler, or a layer around it, may fail with any fault.
fn other_errors(error: &dyn Fn(&str) -> Value) -> Value {
    object! {
        "4XX": error("The request was rejected"),
        "5XX": error("The node cannot serve the request"),
    }
}

fn problem(description: &str, schema: Value) -> Value {
    let mut response = response(description, None);
    response["content"][problem::MEDIA_TYPE]["schema"] = schema;
    response
}

fn codes_of_framework(status: u16) -> impl Iterator<Item = &'static str> {
    let faults = FaultCode::ALL.iter().map(|code| (code.as_str(), code.status()));
    let all = faults.chain(ONLY_OVER_HTTP.iter().copied());
    all.filter(move |(_, its)| *its == status).map(|(code, _)| code)
}

fn meaning(status: u16) -> &'static str {
    match status {
        400 => "The request is invalid",
        401 => "The credential is missing, expired or wrong",
        403 => "The caller is not allowed to do this",
        404 => "The subject does not exist",
        408 => "The body did not arrive in time",
        409 => "The state does not allow it",
        412 => "A precondition is false",
        413 => "The body is too large",
        415 => "The body is not JSON, or its encoding is not supported",
        422 => "The position is of another journal, or the key was used with another body",
        429 => "There are too many requests or keys",
        503 => "The service is unavailable",
        504 => "The outcome is unknown",
        507 => "The storage is full",
        _ => "The node has failed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_of_the_manual_is_known_with_its_status() {
        let manual = include_str!("../../../../../docs/reference/faults.md");
        let table = manual
            .split("## Only over HTTP")
            .nth(1)
            .and_then(|section| section.split("\n## ").next());
        let rows = table.expect("the section").lines().filter(|line| line.starts_with("| `"));
        let mut count = 0;
        for row in rows {
            let cells: Vec<_> = row.split('|').map(str::trim).collect();
            // The code of an event in a stream has several.
            let Ok(status) = cells[2].parse() else { continue };
            for code in cells[1].split(", ").map(|code| code.trim_matches('`')) {
                assert!(codes_of_framework(status).any(|known| known == code), "{code}");
                count += 1;
            }
        }
        assert!(count >= ONLY_OVER_HTTP.len(), "the manual lacks a code");
    }
}
