//! The commands, queries and rejections of the shop.

use catga::prelude::*;
use utoipa::ToSchema;

use super::order::{Item, Order, Sales, Status};

const DAY_SECONDS: u64 = 24 * 3600;

/// Charges a card, reserves the stock and creates the order.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place", reply = Order, error = ShopError, check = check_order)]
pub(crate) struct PlaceOrder {
    /// The number of the new order.
    pub(crate) order: u64,
    /// The bank's token for the card. The bank declines `expired`.
    #[schema(pattern = r"\S", max_length = 64)]
    pub(crate) card: String,
    pub(crate) item: Item,
}

fn check_order(cmd: &PlaceOrder, faults: &mut FieldFaults) {
    check_name(&cmd.card, "card", faults);
    check_item(&cmd.item, faults);
}

/// Charges a card and reserves several articles at once, and creates one order for them.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place-basket", reply = Order, error = ShopError, check = check_basket)]
pub(crate) struct PlaceBasket {
    /// The number of the new order.
    pub(crate) order: u64,
    /// The bank's token for the card.
    #[schema(pattern = r"\S", max_length = 64)]
    pub(crate) card: String,
    #[schema(min_items = 1, max_items = 20)]
    pub(crate) items: Vec<Item>,
}

fn check_basket(cmd: &PlaceBasket, faults: &mut FieldFaults) {
    check_name(&cmd.card, "card", faults);
    faults.require((1..=20).contains(&cmd.items.len()), "items", "must have 1 to 20 items");
    for item in cmd.items.iter().take(20) {
        check_item(item, faults);
        // With at most 20 items of this size, the sums of `Item::total` fit into a `u32`.
        faults.require(item.pieces.max(item.cents) <= 100_000_000, "items", "are too large");
    }
}

/// Reserves the stock, creates the order and waits for its payment.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place-on-account", reply = Order, error = ShopError, check = check_on_account)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PlaceOnAccount {
    /// The number of the new order.
    pub(crate) order: u64,
    pub(crate) item: Item,
    /// The time to pay. Defaults to two weeks.
    #[serde(default = "two_weeks")]
    #[schema(maximum = 31_536_000)]
    pub(crate) term_seconds: u64,
}

fn two_weeks() -> u64 {
    14 * DAY_SECONDS
}

fn check_on_account(cmd: &PlaceOnAccount, faults: &mut FieldFaults) {
    check_item(&cmd.item, faults);
    faults.require(cmd.term_seconds <= 365 * DAY_SECONDS, "termSeconds", "must be at most a year");
}

fn check_item(item: &Item, faults: &mut FieldFaults) {
    check_name(&item.sku, "item.sku", faults);
    faults.require(item.pieces > 0, "item.pieces", "must be at least 1");
    faults.require(item.cents > 0, "item.cents", "must be at least 1");
}

fn check_name(name: &str, field: &'static str, faults: &mut FieldFaults) {
    faults.require(!name.trim().is_empty(), field, "must not be empty");
    faults.require(name.len() <= 64, field, "must have at most 64 bytes");
}

/// Creates the order. It is a step of the sagas, and has no route.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.create", reply = Order, error = ShopError)]
pub(crate) struct CreateOrder {
    pub(crate) order: u64,
    pub(crate) item: Item,
    /// `Paid` for an order by card, and `Unpaid` for an order on account.
    pub(crate) status: Status,
}

/// Records that an order on account was paid.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.pay", reply = Order, error = ShopError)]
pub(crate) struct PayOrder {
    pub(crate) order: u64,
}

/// Cancels an unpaid order. The saga of an order on account sends it at the end of the term, and as a compensation.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.cancel", error = ShopError)]
pub(crate) struct CancelOrder {
    pub(crate) order: u64,
}

/// Cancels an order on account that is not paid yet. Its stock is released at the end of its term.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.call-off", error = ShopError)]
pub(crate) struct CallOffOrder {
    pub(crate) order: u64,
    pub(crate) reason: String,
}

/// Returns an order.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = ShopError)]
pub(crate) struct GetOrder {
    pub(crate) order: u64,
}

/// Returns the sums of the orders that are not cancelled.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "shop.sales", reply = Sales)]
pub(crate) struct GetSales {}

/// The reasons for which the shop rejects a command or a query.
#[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum ShopError {
    #[error("the bank has declined the card")]
    #[rejection(code = "order.declined")]
    Declined,
    #[error("the warehouse has too few pieces")]
    #[rejection(code = "order.out-of-stock")]
    OutOfStock,
    #[error("order {0} exists already")]
    #[rejection(code = "order.exists")]
    Exists(u64),
    #[error("there is no order {0}")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound(u64),
    #[error("order {0} is paid already")]
    #[rejection(code = "order.already-paid")]
    AlreadyPaid(u64),
    #[error("order {0} was cancelled before it was paid")]
    #[rejection(code = "order.unpaid")]
    Unpaid(u64),
}
