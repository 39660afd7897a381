//! A seat: its events, its state, and the handlers that change it.

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use crate::api::{ReleaseSeat, TakeSeat, TicketError};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "seat.taken", stream = Seat, key = seat)]
pub struct SeatTaken {
    pub seat: String,
    pub customer: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "seat.released", stream = Seat, key = seat)]
pub struct SeatReleased {
    pub seat: String,
}

/// The state of one seat.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Seat {
    pub name: String,
    /// The customer who has the seat, or `None` if it is free.
    pub holder: Option<String>,
}

#[aggregate(name = "seat")]
impl Seat {
    fn taken(&mut self, event: &SeatTaken) {
        self.name = event.seat.clone();
        self.holder = Some(event.customer.clone());
    }

    fn released(&mut self, _event: &SeatReleased) {
        self.holder = None;
    }

    /// Lists the seats that are taken, by their names. Step 2 uses this index.
    #[index]
    pub fn taken_name(&self) -> Option<&str> {
        self.holder.is_some().then_some(&self.name)
    }
}

/// The service that takes and releases seats.
pub struct Seats;

#[service]
impl Seats {
    async fn take(&self, cmd: TakeSeat, tx: &mut Tx) -> Answer<(), TicketError> {
        // A seat has no state until its first event.
        let seat = tx.open::<Seat>(&cmd.seat).await?;
        if seat.state().is_some_and(|seat| seat.holder.is_some()) {
            return Err(TicketError::Taken(cmd.seat).into());
        }
        seat.emit(SeatTaken { seat: cmd.seat, customer: cmd.customer })?;
        Ok(())
    }

    /// Frees the seat if this customer has it, and otherwise does nothing.
    async fn release(&self, cmd: ReleaseSeat, tx: &mut Tx) -> Answer<()> {
        let seat = tx.open::<Seat>(&cmd.seat).await?;
        if seat.state().is_some_and(|seat| seat.holder == Some(cmd.customer)) {
            seat.emit(SeatReleased { seat: cmd.seat })?;
        }
        Ok(())
    }
}
