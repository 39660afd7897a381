//! Runs the message of a dead letter with the ids that its sends and sagas would have had at its first attempt.
//!
//! After a restore the source may deliver that message again, and external systems must then get the same keys.

use catga_broker::{BrokerMessage, Source};
use catga_core::{EncodedCommand, Offset};

use super::{Inbox, MessageEffect};
use crate::command::catalog::JoinedError;
use crate::command::sends::ids::{IN_USE, OF_MESSAGE};

/// Part of the error that every build records for a message with the id of another one.
const FOREIGN_ID: &str = "an earlier message had its id";

impl MessageEffect<'_> {
    /// Makes one attempt at the `command` of a failed message with this `origin`. The origin of this effect is used
    /// only if the message has none, or if another message has used that.
    pub(crate) async fn rerun(
        self,
        origin: Option<&str>,
        command: &EncodedCommand,
    ) -> Result<Offset, JoinedError> {
        if let Some(origin) = origin {
            let (handlers, context, writes) = (self.handlers, self.context, self.writes.clone());
            let first = MessageEffect { handlers, context, origin, key: None, writes };
            match first.run(command).await {
                Err(JoinedError::Fault(fault)) if fault.code() == IN_USE => {}
                ran => return ran,
            }
        }
        self.run(command).await
    }

    /// The origin of a message that has failed with `error` in an earlier build, which stored none.
    pub(crate) fn derived_origin(
        &self,
        inbox: &Inbox,
        (message, error): (&BrokerMessage, &str),
        command: &EncodedCommand,
    ) -> Option<String> {
        let key = inbox.key_of(message, Some(command), &self.handlers.catalog);
        let name = match (&key, &inbox.source) {
            _ if error.contains(FOREIGN_ID) => None,
            (Some(key), _) => Some(key.as_str()),
            // The error begins with the name of the message, which has its partition and offset.
            (None, Source::Topic(_)) => error.find("`: ").map(|end| &error[..=end]),
            (None, Source::Queue(_)) => None,
        };
        name.map(|name| format!("{OF_MESSAGE}{}/{name}", inbox.name))
    }
}
