//! The body of a response with which a node rejects a request.

use serde::Deserialize;

/// The part of a problem document (RFC 9457) that the command line reads. `catga_http::Problem` writes the document,
/// for the routes of programs too.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ProblemSummary {
    /// The stable code of the kind of problem.
    pub code: Option<String>,
    /// What happened, and what to do.
    pub detail: Option<String>,
    /// True if the same request may be sent again.
    pub retryable: Option<bool>,
}
