//! The warehouse, an external system that the shop calls over HTTP. It runs in a process of its own.
//!
//! It gives the guarantees that a saga needs from an external system: a repeated reservation or release takes effect
//! once, and a reservation that arrives after its release is rejected.
//!
//! | state of the reservation | `Reserve` | `Release` |
//! |---|---|---|
//! | unknown | held, if enough pieces are free | released |
//! | held | no change | released, and its pieces are free again |
//! | released | rejected | no change |

use std::collections::BTreeMap;

use catga::http::{Routes, get, post};
use catga::prelude::*;
use utoipa::ToSchema;

/// Adds pieces to the stock.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "stock.deliver")]
pub(crate) struct Deliver {
    pub(crate) sku: String,
    pub(crate) pieces: u32,
}

/// Takes pieces from the stock, once per reservation id.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "stock.reserve", error = WarehouseError)]
pub(crate) struct Reserve {
    pub(crate) reservation: Uuid,
    pub(crate) sku: String,
    pub(crate) pieces: u32,
}

/// Returns a reservation's pieces to the stock. If the reservation was not made yet, it is rejected when it arrives.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "stock.release")]
pub(crate) struct Release {
    pub(crate) reservation: Uuid,
}

/// Returns the free pieces of an article.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "stock.get", reply = u64)]
pub(crate) struct GetStock {
    sku: String,
}

/// Why a reservation was rejected.
#[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum WarehouseError {
    #[error("too few pieces are free, or the reservation was released")]
    #[rejection(code = "stock.unavailable")]
    Unavailable,
}

/// The stock of an article has changed.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "stock.changed", stream = Stock, key = sku)]
struct StockChanged {
    sku: String,
    /// The number of free pieces after the change.
    free: u64,
}

/// The stock of one article.
#[derive(Clone, Default, Serialize)]
struct Stock {
    free: u64,
}

#[aggregate(name = "stock")]
impl Stock {
    fn changed(&mut self, event: &StockChanged) {
        self.free = event.free;
    }
}

/// Pieces were taken from the stock for a reservation.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "reservation.made", stream = Reservation, key = reservation)]
struct Reserved {
    reservation: Uuid,
    sku: String,
    pieces: u32,
}

/// A reservation was released, perhaps before it was made.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "reservation.released", stream = Reservation, key = reservation)]
struct Released {
    reservation: Uuid,
}

/// The state of one reservation.
#[derive(Clone, Default, Serialize)]
enum Reservation {
    Held {
        sku: String,
        pieces: u32,
    },
    #[default]
    Released,
}

#[aggregate(name = "reservation")]
impl Reservation {
    fn reserved(&mut self, event: &Reserved) {
        *self = Self::Held { sku: event.sku.clone(), pieces: event.pieces };
    }

    fn released(&mut self, _event: &Released) {
        *self = Self::Released;
    }
}

/// The free pieces of each article, by its SKU. The query `GetStock` reads this projection.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Inventory(BTreeMap<String, u64>);

#[projection(name = "inventory", version = 1)]
impl Inventory {
    fn changed(&mut self, event: &StockChanged) {
        self.0.insert(event.sku.clone(), event.free);
    }
}

/// The service with the handlers of the warehouse.
pub(crate) struct Warehouse {
    pub(crate) inventory: View<Inventory>,
}

#[service]
impl Warehouse {
    async fn deliver(&self, cmd: Deliver, tx: &mut Tx) -> Answer<()> {
        add_stock(tx, cmd.sku, cmd.pieces).await
    }

    async fn reserve(&self, cmd: Reserve, tx: &mut Tx) -> Answer<(), WarehouseError> {
        let Reserve { reservation, sku, pieces } = cmd;
        // Many reservations compete for one stock. Commands queue on the first stream that they load, so load the stock
        // first.
        let mut stock = tx.load::<Stock>(&sku).await?.ok_or(WarehouseError::Unavailable)?;
        let stream = tx.open::<Reservation>(&reservation).await?;
        match stream.state() {
            Some(Reservation::Held { .. }) => return Ok(()),
            Some(Reservation::Released) => return Err(WarehouseError::Unavailable.into()),
            None => {}
        }

        let free = stock.free.checked_sub(pieces.into()).ok_or(WarehouseError::Unavailable)?;
        stock.emit(StockChanged { sku: sku.clone(), free });
        stream.emit(Reserved { reservation, sku, pieces })?;
        Ok(())
    }

    async fn release(&self, cmd: Release, tx: &mut Tx) -> Answer<()> {
        let reservation = cmd.reservation;
        let stream = tx.open::<Reservation>(&reservation).await?;
        match stream.state().cloned() {
            Some(Reservation::Held { sku, pieces }) => add_stock(tx, sku, pieces).await?,
            Some(Reservation::Released) => return Ok(()),
            // The release is recorded all the same, so that a late reservation is rejected.
            None => {}
        }
        stream.emit(Released { reservation })?;
        Ok(())
    }

    async fn stock(&self, query: GetStock) -> Answer<u64> {
        Ok(self.inventory.read(|inventory| inventory.0.get(&query.sku).copied().unwrap_or(0))?)
    }
}

/// Adds free pieces to the stock of an article, which may be a new one.
async fn add_stock(tx: &mut Tx, sku: String, pieces: u32) -> Answer<()> {
    let stock = tx.open::<Stock>(&sku).await?;
    let free = stock.state().map_or(0, |stock| stock.free) + u64::from(pieces);
    stock.emit(StockChanged { sku, free })?;
    Ok(())
}

pub(crate) fn routes() -> Routes {
    Routes::new("Warehouse")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/deliveries", post::<Deliver>())
        .route("/reservations", post::<Reserve>())
        .route("/releases", post::<Release>())
        .route("/stock/{sku}", get::<GetStock>())
        .history::<Stock>()
        .history::<Reservation>()
}
