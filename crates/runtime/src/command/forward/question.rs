//! Sends a named question to one member, and reads the answer.
//!
//! To this protocol, a question and its answer are opaque bytes. So other parts of Catga, even outside the runtime, can
//! query a member without a new kind of request. `node/questions.rs` finds the code that answers each name.

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::NodeName;
use prost::Message;

use super::ForwardResponse;
use super::wire::{self, Body, QuestionResponse, Refusal, encode};
use crate::PeerCalls;

/// Why a member has not answered a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unanswered {
    /// No response arrived in time.
    #[error("it did not respond in time")]
    Silent,
    /// The member has no server with operator routes, or has not started it yet.
    #[error("it serves no operator routes")]
    NoOperatorRoutes,
    /// The member is shutting down.
    #[error("it shuts down")]
    Stopping,
    /// The answer exceeds the size limit that the question has set.
    #[error("its answer is too large")]
    TooLarge,
    /// The question is unknown, or it or its answer cannot be decoded.
    #[error("the question or its answer cannot be decoded")]
    Unreadable,
}

/// A question to a member. Both the asking and the answering node use this type.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PeerQuestion {
    /// Selects the code that answers.
    pub(crate) name: String,
    pub(crate) body: Bytes,
    /// The maximum size of the answer.
    pub(crate) bytes_max: usize,
    /// How long the asking node waits for the answer.
    pub(crate) wait: Duration,
}

impl PeerQuestion {
    /// Converts the protobuf message of a question.
    pub(super) fn read(question: wire::Question, wait: Duration) -> Self {
        let bytes_max = usize::try_from(question.bytes_max).unwrap_or(usize::MAX);
        Self { name: question.name, body: question.body, bytes_max, wait }
    }

    pub(super) fn encode(self) -> Bytes {
        let Self { name, body, bytes_max, wait } = self;
        encode(Body::Question(wire::Question { name, body, bytes_max: bytes_max as u64 }), wait)
    }

    /// Sends the question to `member`, and waits for the answer.
    pub(crate) async fn send(
        self,
        peers: &dyn PeerCalls,
        member: &NodeName,
    ) -> Result<Bytes, Unanswered> {
        let bytes_max = self.bytes_max;
        let wait = self.wait;
        let response = peers.call(member, self.encode(), wait).await;
        read_answer(response.map_err(|_| Unanswered::Silent)?, bytes_max)
    }
}

/// Encodes the response to a question: the answer, or the reason why there is none.
pub(crate) fn question_response(answer: Result<Bytes, Unanswered>) -> Bytes {
    let refusal = answer.as_ref().err().map(|why| match why {
        Unanswered::Silent => Refusal::Late,
        Unanswered::NoOperatorRoutes => Refusal::NoResponder,
        Unanswered::Stopping => Refusal::Stopping,
        Unanswered::TooLarge => Refusal::TooLarge,
        Unanswered::Unreadable => Refusal::Unreadable,
    });
    let response = QuestionResponse { answer: answer.ok(), refusal: refusal.map(Into::into) };
    response.encode_to_vec().into()
}

/// Decodes the response to a question whose answer may have at most `bytes_max` bytes.
pub(super) fn read_answer(response: Bytes, bytes_max: usize) -> Result<Bytes, Unanswered> {
    match QuestionResponse::decode(response.clone()) {
        Ok(QuestionResponse { answer: Some(answer), .. }) if answer.len() <= bytes_max => {
            Ok(answer)
        }
        Ok(QuestionResponse { answer: Some(_), .. }) => Err(Unanswered::TooLarge),
        Ok(QuestionResponse { refusal: Some(refusal), .. }) => {
            Err(match Refusal::try_from(refusal) {
                Ok(Refusal::Late) => Unanswered::Silent,
                Ok(Refusal::NoResponder) => Unanswered::NoOperatorRoutes,
                Ok(Refusal::Stopping) => Unanswered::Stopping,
                Ok(Refusal::TooLarge) => Unanswered::TooLarge,
                Ok(Refusal::Unreadable) | Err(_) => Unanswered::Unreadable,
            })
        }
        // A node that has shut down sends an ordinary `Failed` response instead.
        _ => Err(match ForwardResponse::decode(response) {
            Ok(ForwardResponse::Failed { retry: true, .. }) => Unanswered::Stopping,
            _ => Unanswered::Unreadable,
        }),
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Fault;

    use super::*;

    #[test]
    fn only_a_retryable_fault_means_that_the_member_stops() {
        let read = |response: ForwardResponse| read_answer(response.encode(), 100);
        let fault = Fault::invalid("its kind is unknown to this node");
        assert_eq!(read(ForwardResponse::failed(fault.clone())), Err(Unanswered::Unreadable));
        assert_eq!(read(ForwardResponse::retry(fault)), Err(Unanswered::Stopping));
    }
}
