//! A subscriber that tells customers about their orders.
//!
//! A subscriber is called after an event was recorded, so no command waits for a mail. If a method returns an error,
//! the event is delivered again, as `PATIENT` says. After the last attempt, it is a dead letter for an operator.

use std::time::Duration;

use catga::prelude::*;
use catga::resilience::Retry;

use crate::order::{Cancelled, Created};

/// Delays from 5 s that double up to 10 minutes. The attempts outlast a mail server that is away for half an hour.
const PATIENT: Retry = Retry::new(13, Duration::from_secs(5)).delay_max(Duration::from_mins(10));

/// The service with the subscriber `mail`.
pub(crate) struct Mail;

// Methods with the same `name` are one subscriber, so the mail about a cancellation never overtakes the mail about its
// order. With `each = "cluster"`, one node of the cluster handles each event. With `from = "now"`, a new subscriber
// skips the events that were recorded before it.
#[service]
impl Mail {
    #[subscriber(name = "mail", each = "cluster", from = "now", retry = PATIENT)]
    async fn created(&self, event: &Created, delivery: &Delivery) -> Result<(), String> {
        let text = format!("We have your order {}", event.order);
        send(&text, &delivery.idempotency_key()).await
    }

    #[subscriber(name = "mail")]
    async fn cancelled(&self, event: &Cancelled, delivery: &Delivery) -> Result<(), String> {
        let text = format!("Order {} is cancelled", event.order);
        send(&text, &delivery.idempotency_key()).await
    }
}

/// Prints a mail, in place of a call of a mail service.
///
/// An event may be delivered twice, as after a crash. Both deliveries have the same `key`, so a mail service that takes
/// an idempotency key sends the mail once.
#[allow(clippy::print_stdout, reason = "a stand-in for a mail service")]
async fn send(text: &str, key: &str) -> Result<(), String> {
    println!("mail {key}: {text}");
    Ok(())
}
