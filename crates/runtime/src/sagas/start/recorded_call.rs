//! Holds the input and the answer of a saga as they are stored, and decodes them as the types of a command.
//!
//! For example, an HTTP client that does not wait for its saga gets a URL at which it can fetch the answer later. To
//! serve that URL, the server reads a [`RecordedCall`], and sends the recorded command again. That begins no second
//! saga: the call gets the answer of the existing one.

use bytes::Bytes;
use catga_vocabulary::{Answer, Fault, FaultCode, Format, Request};

use crate::command::schemas::CommandSchemas;
use crate::command::stored::StoredCommand;
use crate::sagas::records::event::StoredResult;
use crate::sagas::records::upcast::decode_answer;

/// The stored input and answer of a saga, for `catga-http`.
///
/// Its encoding must stay compatible, since shards that run different releases exchange it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RecordedCall {
    /// The input of the current run; `None` once retention has removed it.
    #[prost(message, optional, tag = "1")]
    pub(crate) input: Option<StoredCommand>,
    /// `None` until the saga has answered.
    #[prost(message, optional, tag = "2")]
    pub(crate) answer: Option<StoredResult>,
    #[prost(string, tag = "3")]
    pub(crate) token: String,
}

impl RecordedCall {
    /// A keyed hash of the saga's name. A guest shows by it that the saga is its own.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// True if the saga has answered.
    pub fn has_answer(&self) -> bool {
        self.answer.is_some()
    }

    /// The answer as the caller of the command `C` gets it; `None` until there is one.
    pub fn answer_of<C: Request>(&self) -> Option<Answer<C::Reply, C::Error>> {
        self.answer.as_ref().map(decode_answer::<C>)
    }

    /// The input of the current run as the command `C`.
    ///
    /// # Errors
    /// `unreadable` if the input does not decode as `C`, and `forgotten` if retention has removed it.
    pub fn input_of<C: Request>(&self) -> Result<C, Fault> {
        let input = self.current_input(C::NAME, &CommandSchemas::of::<C>())?;
        C::Format::decode_stored(&input).map_err(|error| unreadable_input(C::NAME, &error))
    }

    /// The payload of the input, upcast to the current schema of the command `name`.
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
