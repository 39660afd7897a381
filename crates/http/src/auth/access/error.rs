use std::time::Duration;

use axum::http::{HeaderValue, StatusCode};
use catga_vocabulary::{Fault, FaultCode};

use crate::auth::challenge;
use crate::response::problem::Problem;

/// Why a request is not admitted.
#[derive(Clone, Debug)]
pub(crate) enum AccessError {
    /// The credential is missing or invalid.
    Unauthenticated(String),
    /// The bearer token is invalid. If a verifier returns this, it does not count against the failures of the address.
    InvalidToken(String),
    /// The session cookie of this name is invalid. A guard turns this into one of the other errors.
    InvalidCookie(String, &'static str),
    /// As `Unauthenticated`, with the values of `Set-Cookie` that remove an invalid session cookie.
    SessionEnded(String, Vec<HeaderValue>),
    /// The caller lacks a permission.
    Denied(String),
    /// The caller of a bearer token lacks one of these grants.
    InsufficientScope(String, Vec<String>),
    /// A rate limit is exceeded. The duration is the time until a retry can succeed.
    RateLimited(String, Duration),
    /// The server has too many requests or open streams, or the client has too many streams.
    Overloaded(String),
    /// The credential cannot be checked now.
    Unavailable(String),
    /// As `Unavailable`, with a fault that only the log may show.
    AuthenticatorFailed(String, Fault),
    /// The authenticator of the program has panicked.
    Panicked(String),
}

impl AccessError {
    pub(crate) fn unauthenticated(why: &str) -> Self {
        Self::Unauthenticated(why.to_owned())
    }

    #[cold]
    pub(crate) fn problem(self, trace: u128) -> Problem {
        match self {
            Self::Unauthenticated(why) | Self::InvalidCookie(why, _) => {
                Problem::new(StatusCode::UNAUTHORIZED, "unauthorized", &why, trace)
            }
            Self::InvalidToken(why) => {
                let challenge = challenge::invalid_token(&why);
                Self::Unauthenticated(why).problem(trace).challenge(challenge)
            }
            Self::SessionEnded(why, lines) => {
                Self::Unauthenticated(why).problem(trace).set_cookies(lines)
            }
            Self::InsufficientScope(why, grants) => {
                Self::Denied(why).problem(trace).challenge(challenge::insufficient_scope(&grants))
            }
            Self::Denied(why) => Problem::fault(&Fault::denied(why), false, trace),
            Self::RateLimited(why, wait) => {
                let status = StatusCode::TOO_MANY_REQUESTS;
                Problem::new(status, "rate-limited", &why, trace).retryable().retry_after(wait)
            }
            Self::Overloaded(why) => {
                Problem::fault(&Fault::new(FaultCode::Overloaded, why), false, trace)
            }
            Self::Unavailable(why) => {
                let status = StatusCode::SERVICE_UNAVAILABLE;
                Problem::new(status, "authentication-unavailable", &why, trace).retryable()
            }
            Self::AuthenticatorFailed(why, fault) => {
                let trace_id = format!("{trace:032x}");
                // An overload or an outage fails all requests, and `/health` reports it.
                if fault.is_retryable() {
                    tracing::debug!(trace_id, %fault, "an authenticator failed");
                } else {
                    tracing::error!(trace_id, %fault, "an authenticator failed");
                }
                Self::Unavailable(why).problem(trace)
            }
            Self::Panicked(panic) => {
                let why = format!("an authenticator panicked: {panic}");
                Problem::fault(&Fault::new(FaultCode::Panicked, why), false, trace)
            }
        }
    }
}
