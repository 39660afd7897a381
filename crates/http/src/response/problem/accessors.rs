//! What a program reads from a problem. It is what the problem document has, so it may be shown to the caller.

use axum::http::StatusCode;
use catga_vocabulary::{FieldFault, Outcome};

use super::Problem;
use crate::base::invalid::Invalid;

impl Problem {
    /// The status of the response.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The stable code of the rejection or the fault, such as `order.not-found` or `overloaded`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        self.body.code
    }

    /// What happened, for people. It lacks what callers must not see, such as the text of a panic.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.body.detail
    }

    /// Each invalid field of the message, and what is wrong with it. An invalid header is only in
    /// [`messages`](Self::messages).
    #[must_use]
    pub fn field_errors(&self) -> Vec<FieldFault> {
        let of_field = |error: &Invalid| {
            Some(FieldFault { field: error.field.clone()?, what: error.detail.clone() })
        };
        self.body.errors.iter().filter_map(of_field).collect()
    }

    /// The sentences to show to a person: one for each invalid part of the request, such as `title: is required`.
    /// Any other problem has one, its [`detail`](Self::detail).
    ///
    /// ```
    /// use catga::axum::http::StatusCode;
    /// use catga::http::Problem;
    ///
    /// let problem = Problem::of(StatusCode::CONFLICT, "export.running", "an export is running");
    /// assert_eq!(problem.messages(), ["an export is running"]);
    /// ```
    #[must_use]
    pub fn messages(&self) -> Vec<String> {
        if self.body.errors.is_empty() {
            return vec![self.body.detail.clone()];
        }
        self.body.errors.iter().map(Invalid::sentence).collect()
    }

    /// True if the same request may succeed later, and a retry repeats no effect.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.body.retryable
    }

    /// Whether this request may have had an effect.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        if self.body.outcome == "unknown" { Outcome::Unknown } else { Outcome::NotExecuted }
    }

    /// The trace id under which the node has logged the request: 32 hexadecimal digits.
    #[must_use]
    pub fn trace_id(&self) -> &str {
        &self.body.trace_id
    }
}
