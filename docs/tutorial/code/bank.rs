//! A stand-in for a bank, in the memory of each process.

use std::collections::BTreeMap;
use std::time::Duration;

use catga::prelude::*;
use tokio::sync::Mutex;

use crate::api::TicketError;

#[derive(Default)]
pub struct Bank {
    /// The cents that the bank holds for each payment.
    pub payments: Mutex<BTreeMap<Uuid, u32>>,
}

impl Bank {
    /// Declines the card `expired`, and takes 30 s for the card `slow`.
    pub async fn charge(&self, payment: Uuid, card: &str, cents: u32) -> Answer<(), TicketError> {
        println!("bank: charging {payment}");
        match card {
            "expired" => return Err(TicketError::Declined.into()),
            "slow" => tokio::time::sleep(Duration::from_secs(30)).await,
            _ => {}
        }
        // A payment that is already charged or refunded stays as it is.
        self.payments.lock().await.entry(payment).or_insert(cents);
        Ok(())
    }

    /// Keeps the payment with 0 cents, so that a charge that arrives late takes no money.
    pub async fn refund(&self, payment: Uuid) {
        self.payments.lock().await.insert(payment, 0);
    }
}
