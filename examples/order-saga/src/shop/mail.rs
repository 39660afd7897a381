//! Writes to customers: a confirmation of each order, and a voucher two minutes after a cancellation.
//!
//! It shows two subscribers and a delayed command. The mails are only lines in the log.

use std::time::Duration;

use catga::prelude::*;

use super::order::{Cancelled, Created};

/// The mail server rejects all addresses that end with this domain.
pub(crate) const CLOSED_DOMAIN: &str = "@closed.example";

/// Mails a voucher to the customer of a cancelled order.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.voucher")]
struct MailVoucher {
    order: u64,
}

/// The service with both subscribers.
pub(crate) struct Mail;

#[service]
impl Mail {
    /// Mails a confirmation to the caller who has placed the order. An order without a caller gets none.
    #[subscriber(name = "confirmations", each = "cluster", from = "now")]
    async fn confirm(&self, event: &Created, delivery: &Delivery) -> Result<(), Fault> {
        let Some(to) = delivery.meta.as_ref().and_then(|meta| meta.principal.as_deref()) else {
            return Ok(());
        };
        // No retry can deliver this mail. `Fault::invalid` is not retried, so the event becomes a dead letter at once.
        if to.ends_with(CLOSED_DOMAIN) {
            return Err(Fault::invalid(format!(
                "the mail server has rejected `{to}`: no such mailbox"
            )));
        }
        tracing::info!(order = event.order, "mailed the confirmation");
        Ok(())
    }

    /// The delayed command is recorded together with the subscriber's cursor, so a crash neither loses nor doubles it.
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
