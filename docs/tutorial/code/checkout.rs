//! The saga that sells a ticket.

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use crate::api::{ReleaseSeat, TakeSeat, TicketError};
use crate::bank::Bank;

pub const PRICE_CENTS: u32 = 4500;

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "ticket.buy", reply = String, error = TicketError)]
pub struct BuyTicket {
    pub seat: String,
    pub customer: String,
    pub card: String,
}

/// The compensation of the step `charge`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.refund")]
struct Refund {
    payment: Uuid,
}

#[derive(Default)]
pub struct Checkout {
    pub bank: Bank,
}

#[service]
impl Checkout {
    /// Takes the seat and charges the card. If a step is rejected, the compensations run in reverse order.
    async fn buy(&self, cmd: BuyTicket, saga: &Saga) -> Answer<String, TicketError> {
        let BuyTicket { seat, customer, card } = cmd;
        saga.send(TakeSeat { seat: seat.clone(), customer: customer.clone() })
            .compensate(ReleaseSeat { seat: seat.clone(), customer: customer.clone() })
            .await?;

        // This id is the same in every attempt, so the bank can recognize a repeated charge.
        let payment = saga.id("payment");
        saga.run("charge", || self.bank.charge(payment, &card, PRICE_CENTS))
            .compensate(Refund { payment })
            .await?;
        Ok(format!("seat {seat} for {customer}"))
    }

    async fn refund(&self, cmd: Refund) -> Answer<()> {
        self.bank.refund(cmd.payment).await;
        Ok(())
    }
}
