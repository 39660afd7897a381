//! A saga with parallel steps: it charges the card and reserves all articles of a basket at the same time.

use catga::prelude::*;
use futures_util::future::{try_join, try_join_all};

use super::messages::{CreateOrder, PlaceBasket, ShopError};
use super::order::{Item, Order, Status};
use super::partner::Partner;
use crate::bank::{Charge, Refund};
use crate::warehouse::{Release, Reserve};

/// The service that handles `PlaceBasket`.
pub(crate) struct Baskets {
    pub(crate) bank: Partner,
    pub(crate) warehouse: Partner,
}

#[service]
impl Baskets {
    /// If the charge or any reservation is rejected, all of them are compensated.
    async fn place(&self, cmd: PlaceBasket, saga: &Saga) -> Answer<Order, ShopError> {
        let PlaceBasket { order, card, items } = cmd;
        let payment = saga.id("payment");
        let total = Item::total(&items);
        let charge = Charge { payment, card, cents: total.cents };

        // These steps are not awaited one by one, so they run in parallel.
        let charged = saga
            .run("charge", || self.bank.post("/charges", &charge))
            .compensate(Refund { payment });
        let reserved = try_join_all(items.iter().map(|item| self.reserve(item, saga)));
        try_join(charged, reserved).await?;

        saga.send(CreateOrder { order, item: total, status: Status::Paid }).await
    }
}

impl Baskets {
    /// Reserves one article, in a step that is named after the article.
    ///
    /// This has a bug on purpose, for `--paused`. If a basket has an article twice, two steps get the same name, and
    /// the saga is paused.
    async fn reserve(&self, item: &Item, saga: &Saga) -> Answer<(), ShopError> {
        let name = ("reserve", &item.sku);
        let reservation = saga.id(&name);
        let reserve = Reserve { reservation, sku: item.sku.clone(), pieces: item.pieces };
        saga.run(&name, || self.warehouse.post("/reservations", &reserve))
            .compensate(Release { reservation })
            .await
    }
}
