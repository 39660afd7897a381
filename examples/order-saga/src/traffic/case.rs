//! The kinds of orders that the simulated customers place, and the requests that each kind takes.

use std::time::{Duration, Instant};

use anyhow::Result;
use catga_cli::client::{Call, Client};
use tokio::time::sleep;

use super::send;
use crate::bank::EXPIRED_CARD;
use crate::shop::CALLER;
use crate::shop::mail::CLOSED_DOMAIN;
use crate::shop::messages::{CallOffOrder, PayOrder, PlaceBasket, PlaceOnAccount, PlaceOrder};
use crate::shop::order::Item;

/// An article that the warehouse has in stock.
#[derive(Clone, Copy)]
pub(super) struct Article {
    pub(super) sku: &'static str,
    /// The price of one piece.
    cents: u32,
}

pub(super) const ARTICLES: [Article; 4] = [
    Article { sku: "cup", cents: 450 },
    Article { sku: "plate", cents: 790 },
    Article { sku: "tea", cents: 320 },
    Article { sku: "spoon", cents: 180 },
];

/// The card whose refunds the bank stops.
pub(super) const STOPPED_CARD: &str = "amex";

const CUSTOMERS: [&str; 5] = ["ann", "bo", "chen", "dora", "emeka"];

/// How long a customer waits for an order on account to appear.
const PATIENCE: Duration = Duration::from_secs(10);
/// The time between two attempts of a request.
const PAUSE: Duration = Duration::from_millis(20);

/// A kind of order, with the way in which it ends.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Case {
    ByCard,
    Basket,
    Declined,
    OutOfStock,
    /// On account, and paid at once.
    Paid,
    /// On account, and cancelled by the shop's support.
    CalledOff,
    /// On account, and not paid within a minute.
    Expired,
    /// On account, with two weeks to pay.
    Waiting,
    /// Its confirmation becomes a dead letter.
    Bounced,
    /// Out of stock, and its refund is rejected.
    Stuck,
    /// A basket with an article twice.
    Paused,
}

impl Case {
    /// The first orders. Only this list has `Waiting` and `Bounced`, so that waiting sagas and dead letters do not pile
    /// up.
    pub(super) const OPENING: [Self; 12] = [
        Self::ByCard,
        Self::Basket,
        Self::Declined,
        Self::OutOfStock,
        Self::Paid,
        Self::CalledOff,
        Self::Expired,
        Self::Waiting,
        Self::Bounced,
        Self::ByCard,
        Self::Bounced,
        Self::ByCard,
    ];

    /// Chooses the case of a later order. Most of these orders succeed.
    pub(super) fn random() -> Self {
        match fastrand::u8(..20) {
            0..8 => Self::ByCard,
            8..12 => Self::Basket,
            12..16 => Self::Paid,
            16 => Self::Declined,
            17 => Self::OutOfStock,
            18 => Self::CalledOff,
            _ => Self::Expired,
        }
    }

    /// Places the order with the number `order`, and then pays or cancels it if the case says so.
    pub(super) async fn place(self, shop: &mut Client, order: u64) -> Result<()> {
        let domain = if self == Self::Bounced { CLOSED_DOMAIN } else { "@example.com" };
        let customer = format!("{}{domain}", CUSTOMERS[order as usize % CUSTOMERS.len()]);
        let call = self.first_call(order).keyed(format!("o-{order}")).header(CALLER, &customer);
        let call = call.header("x-correlation-id", format!("visit-{order}"));
        if !self.outlasts_its_request() {
            return send(shop, call).await;
        }

        // The saga will not end soon, so ask the shop to respond after a tenth of a second.
        let call = call.header("prefer", "wait=0.1");
        let since = Instant::now();
        while shop.send(&call).await?.is_retryable() && since.elapsed() < PATIENCE {
            sleep(PAUSE).await;
        }

        let follow_up = match self {
            Self::Paid => Call::post("/payments", &PayOrder { order }).header(CALLER, customer),
            Self::CalledOff => {
                let reason = "the customer has ordered twice".to_owned();
                Call::post("/cancellations", &CallOffOrder { order, reason })
                    .header(CALLER, "maria@support.example.com")
            }
            _ => return Ok(()),
        };
        // The saga may not have created the order yet.
        let get = Call::get(format!("/orders/{order}"));
        while shop.send(&get).await?.status == 404 && since.elapsed() < PATIENCE {
            sleep(PAUSE).await;
        }
        send(shop, follow_up.keyed(format!("n-{order}"))).await
    }

    /// Returns true if the saga of this case waits or is paused, and so goes on after the response.
    fn outlasts_its_request(self) -> bool {
        matches!(self, Self::Paid | Self::CalledOff | Self::Expired | Self::Waiting | Self::Paused)
    }

    /// Returns the request that begins the saga.
    fn first_call(self, order: u64) -> Call {
        let item = |number: u64| {
            let Article { sku, cents } = ARTICLES[(order + number) as usize % ARTICLES.len()];
            let pieces = fastrand::u32(1..=6);
            Item { sku: sku.into(), pieces, cents: pieces * cents }
        };
        let by_card = |card: &str, item| {
            Call::post("/orders", &PlaceOrder { order, card: card.into(), item })
        };
        let basket = |numbers: [u64; 3]| {
            let items = numbers.map(item).into();
            Call::post("/baskets", &PlaceBasket { order, card: "visa".into(), items })
        };
        let on_account = |term_seconds| {
            Call::post("/orders-on-account", &PlaceOnAccount { order, item: item(0), term_seconds })
        };
        // The warehouse has no teapots.
        let teapot = Item { sku: "teapot".into(), pieces: 1, cents: 2900 };
        match self {
            Self::ByCard | Self::Bounced => by_card("visa", item(0)),
            Self::Declined => by_card(EXPIRED_CARD, item(0)),
            Self::OutOfStock => by_card("visa", teapot),
            Self::Stuck => by_card(STOPPED_CARD, teapot),
            Self::Basket => basket([0, 1, 2]),
            Self::Paused => basket([0, 1, 0]),
            Self::Paid | Self::CalledOff | Self::Expired => on_account(60),
            Self::Waiting => on_account(14 * 24 * 3600),
        }
    }
}
