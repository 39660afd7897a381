//! Recognizes a message that was recorded under another key than the one that this release derives.

use catga_broker::BrokerMessage;
use catga_vocabulary::Fault;

use crate::subscribers::bridges::inbox::intake::Intake;
use crate::subscribers::bridges::inbox::message_key::MessageKey;

impl Intake<'_> {
    /// True if the journal has recorded `message` in a former form of `key`, or under another name of the inbox.
    pub(super) async fn is_known_otherwise(
        &self,
        key: &MessageKey,
        message: &BrokerMessage,
    ) -> Result<bool, Fault> {
        let journal = &*self.handlers.commands.node.journal;
        let other_names = self.target.other_names.lock().clone();
        for name in &other_names {
            if key.is_recorded_under(journal, name).await? {
                return Ok(true);
            }
        }
        let scope = self.target.inbox.key_scope();
        MessageKey::is_recorded_by_earlier_release(journal, scope, message).await
    }
}
