//! Two subscribers and a delayed command. Their mails are lines of the log.

use std::time::Duration;

use catga::prelude::*;

use super::order::{Cancelled, Created};

/// The domain that takes no mail.
pub(crate) const CLOSED_DOMAIN: &str = "@closed.example";

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.voucher")]
struct MailVoucher {
    order: u64,
}

pub(crate) struct Mail;

#[service]
impl Mail {
    /// No retry can deliver a mail to the closed domain, so its event becomes a dead letter at once.
    #[subscriber(name = "confirmations", each = "cluster", from = "now")]
    async fn confirm(&self, event: &Created, delivery: &Delivery) -> Result<(), Fault> {
        let Some(to) = delivery.meta.as_ref().and_then(|meta| meta.principal.as_deref()) else {
            return Ok(());
        };
        if to.ends_with(CLOSED_DOMAIN) {
            return Err(Fault::invalid(format!(
                "the mail server has rejected `{to}`: no such mailbox"
            )));
        }
        tracing::info!(order = event.order, "mailed the confirmation");
        Ok(())
    }

    #[subscriber(name = "vouchers", each = "cluster", from = "now")]
    async fn win_back(&self, event: &Cancelled, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(MailVoucher { order: event.order }).after(Duration::from_mins(2));
        Ok(())
    }

    async fn voucher(&self, cmd: MailVoucher) -> Answer<()> {
        tracing::info!(order = cmd.order, "mailed a voucher");
        Ok(())
    }
}
