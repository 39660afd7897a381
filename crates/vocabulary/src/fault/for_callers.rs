//! What a caller outside the node learns of a fault or a rejection: a status of HTTP, and a text.

use crate::{Fault, FaultCode, FaultKind, FaultReason, Outcome, RejectionKind};

impl Fault {
    /// `docs/reference/faults.md` lists the same statuses.
    #[doc(hidden)]
    pub fn status(&self) -> u16 {
        match (self.code(), self.code().status()) {
            // The final answer of a saga, which a client must not take for a timeout.
            (FaultCode::SagaCancelled | FaultCode::SagaFailed, status) => status,
            // Only 503 promises that nothing ran, and a failure of the node itself stays 500.
            (_, status) if self.outcome() == Outcome::Unknown && status != 500 => 504,
            (_, status) => status,
        }
    }

    /// The text that a caller gets in place of the message; none if that is about the caller's request.
    ///
    /// Any other text may quote a statement, the error of a database or of a step, or the key of another caller's stream.
    /// So a new code is private until it is listed here. The fault of a nested call is about a message of the program.
    #[doc(hidden)]
    pub fn text_for_callers(&self) -> Option<String> {
        let what = match (self.code(), self.kind()) {
        (
            FaultCode::InvalidMessage
            | FaultCode::NoHandler
            | FaultCode::Denied
            | FaultCode::PayloadMismatch
            | FaultCode::PositionUnknown
            | FaultCode::CommandTooLarge
            | FaultCode::NotFound
            | FaultCode::WrongState
            | FaultCode::WrongShard
            | FaultCode::SagaRunning
            // It has the reason only if that was written for the caller.
            | FaultCode::SagaCancelled,
            _,
        ) if self.ended_calls() <= 1 => return None,
        _ if self.reason() == Some(FaultReason::NotCurrent) => {
            "this node may lack recent writes, so it answers only reads with `Catga-Read: local`"
        }
        (FaultCode::PersonErased, _) => "the person was erased",
        (FaultCode::StreamExists, _) => "the stream exists already",
        (FaultCode::StreamEnded, _) => "the stream has ended",
        (FaultCode::WrongVersion, _) => "the stream is at another version",
        (FaultCode::LeaseLost, _) => "the lease is not held with this token",
        (FaultCode::Forgotten, _) => "the events that the request needs are forgotten",
        (FaultCode::ProjectionQuarantined, _) => "a view that the request needs has stopped",
        (FaultCode::DependencyUnavailable, _) => "a system that the request needs is unavailable",
        (_, FaultKind::Overloaded) => "the service is overloaded",
        (_, FaultKind::Unavailable | FaultKind::Storage) => "the service is unavailable",
        (_, FaultKind::Deadline) => "the request was not completed in time",
        (_, FaultKind::TooLarge) => "the answer is too large",
        _ => "the request was not completed",
    };
        let advice = match (self.outcome(), self.is_retryable()) {
            (Outcome::NotExecuted, true) => "; try again later",
            (Outcome::Unknown, true) => "; it may have had its effect",
            (_, false) => "",
        };
        Some(format!("{what}{advice}"))
    }
}

impl FaultCode {
    /// The status of a fault with the usual outcome of this code.
    #[doc(hidden)]
    pub fn status(self) -> u16 {
        match self {
            Self::InvalidMessage => 400,
            Self::NoHandler => 501,
            Self::Denied => 403,
            Self::PayloadMismatch | Self::PositionUnknown => 422,
            Self::CommandTooLarge => 413,
            Self::KeysExhausted => 429,
            Self::StreamExists
            | Self::StreamEnded
            | Self::WrongVersion
            | Self::LeaseLost
            | Self::WrongShard
            | Self::SagaCancelled
            | Self::SagaFailed
            | Self::WrongState => 409,
            Self::NotFound | Self::Forgotten => 404,
            // Applies only to the saga's own route. If a handler propagates this fault, its outcome is unknown: 504.
            Self::SagaRunning => 202,
            Self::PersonErased => 410,
            Self::Overloaded
            | Self::Starting
            | Self::ShuttingDown
            | Self::PositionNotReached
            | Self::Contention
            | Self::ProjectionQuarantined
            | Self::HistoryDamaged
            | Self::NotLeader
            | Self::UpgradePending
            | Self::LogUnavailable
            | Self::DependencyUnavailable
            | Self::DeadlineBeforeStart => 503,
            Self::DeadlineInDoubt | Self::Expired | Self::InDoubt | Self::StepTimedOut => 504,
            Self::StorageFull => 507,
            Self::BackupFailed
            | Self::StorageFailed
            | Self::Panicked
            | Self::Unreadable
            | Self::Internal
            | Self::AnswerTooLarge => 500,
        }
    }
}

impl RejectionKind {
    /// The status of such a rejection.
    #[doc(hidden)]
    pub fn status(self) -> u16 {
        match self {
            Self::NotFound => 404,
            Self::Invalid => 400,
            Self::Forbidden => 403,
            Self::Unavailable => 503,
            Self::Conflict => 409,
            Self::Unauthenticated => 401,
            Self::Unprocessable => 422,
        }
    }
}
