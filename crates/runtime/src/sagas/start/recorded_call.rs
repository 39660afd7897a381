//! The command and the answer of a saga, which a client fetches at its location.

use bytes::Bytes;
use catga_core::{Answer, Fault, FaultCode, Format, Request};

use crate::command::schemas::CommandSchemas;
use crate::command::stored::StoredCommand;
use crate::sagas::records::event::StoredResult;
use crate::sagas::records::upcast::decode_answer;

/// For `catga-http`. It is a format: shards of different releases exchange it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RecordedCall {
    /// None once it is forgotten.
    #[prost(message, optional, tag = "1")]
    pub(crate) input: Option<StoredCommand>,
    #[prost(message, optional, tag = "2")]
    pub(crate) answer: Option<StoredResult>,
}

impl RecordedCall {
    /// True if the saga has answered.
    pub fn has_answer(&self) -> bool {
        self.answer.is_some()
    }

    /// As [`SagaStatus::answer_of`](crate::sagas::SagaStatus::answer_of).
    pub fn answer_of<C: Request>(&self) -> Option<Answer<C::Reply, C::Error>> {
        self.answer.as_ref().map(decode_answer::<C>)
    }

    /// # Errors
    /// As for [`SagaStatus::input_of`](crate::sagas::SagaStatus::input_of).
    pub fn input_of<C: Request>(&self) -> Result<C, Fault> {
        let input = self.current_input(C::NAME, &CommandSchemas::of::<C>())?;
        C::Format::decode_stored(&input).map_err(|error| unreadable_input(C::NAME, &error))
    }

    fn current_input(&self, name: &str, schemas: &CommandSchemas) -> Result<Bytes, Fault> {
        let Some(input) = self.input.clone() else {
            let message = format!("the input of saga `{name}` is forgotten (`limits.ended_sagas`)");
            return Err(Fault::new(FaultCode::Forgotten, message));
        };
        let input = StoredCommand { name: name.to_owned(), ..input };
        schemas.payload_of(&input).map_err(|error| unreadable_input(name, &error))
    }
}

fn unreadable_input(name: &str, why: &dyn std::fmt::Display) -> Fault {
    Fault::new(FaultCode::Unreadable, format!("cannot decode the input of saga `{name}`: {why}"))
}
