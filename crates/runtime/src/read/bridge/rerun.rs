//! Runs the message of a dead letter with the ids that its sends and sagas would have had at its first attempt.
//!
//! After a restore the source may deliver that message again, and external systems must then get the same keys.

use catga_core::{EncodedCommand, Offset};

use super::MessageEffect;
use crate::command::catalog::JoinedError;
use crate::command::sends::ids::IN_USE;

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
}
