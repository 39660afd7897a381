//! What a customer does with an order.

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

/// The articles in the warehouse, each with the cents of one piece.
pub(super) const ARTICLES: [(&str, u32); 4] =
    [("cup", 450), ("plate", 790), ("tea", 320), ("spoon", 180)];

/// The card whose refunds the bank stops.
pub(super) const STOPPED_CARD: &str = "amex";

const CUSTOMERS: [&str; 5] = ["ann", "bo", "chen", "dora", "emeka"];

/// How long a customer waits for an order on account to appear.
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(20);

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
    /// The first orders. Only they wait for long or leave dead letters, so that neither piles up.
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

    pub(super) async fn place(self, shop: &mut Client, order: u64) -> Result<()> {
        let domain = if self == Self::Bounced { CLOSED_DOMAIN } else { "@example.com" };
        let customer = format!("{}{domain}", CUSTOMERS[order as usize % CUSTOMERS.len()]);
        let call = self.first_call(order).keyed(format!("o-{order}")).header(CALLER, &customer);
        let call = call.header("x-correlation-id", format!("visit-{order}"));
        if !matches!(
            self,
            Self::Paid | Self::CalledOff | Self::Expired | Self::Waiting | Self::Paused
        ) {
            return send(shop, call).await;
        }
        // These sagas go on after the response.
        let (call, since) = (call.header("prefer", "wait=0.1"), Instant::now());
        while shop.send(&call).await?.is_retryable() && since.elapsed() < PATIENCE {
            sleep(PAUSE).await;
        }
        let next = match self {
            Self::Paid => Call::post("/payments", &PayOrder { order }).header(CALLER, customer),
            Self::CalledOff => {
                let reason = "the customer has ordered twice".to_owned();
                Call::post("/cancellations", &CallOffOrder { order, reason })
                    .header(CALLER, "maria@support.example.com")
            }
            _ => return Ok(()),
        };
        let get = Call::get(format!("/orders/{order}"));
        while shop.send(&get).await?.status == 404 && since.elapsed() < PATIENCE {
            sleep(PAUSE).await;
        }
        send(shop, next.keyed(format!("n-{order}"))).await
    }

    fn first_call(self, order: u64) -> Call {
        let item = |number: u64| {
            let (sku, cents) = ARTICLES[(order + number) as usize % ARTICLES.len()];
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
