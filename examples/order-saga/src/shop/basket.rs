//! A saga with parallel steps.

use catga::prelude::*;
use futures_util::future::{try_join, try_join_all};

use super::messages::{CreateOrder, PlaceBasket, ShopError};
use super::order::{Item, Order, Status};
use super::partner::Partner;
use crate::bank::{Charge, Refund};
use crate::warehouse::{Release, Reserve};

pub(crate) struct Baskets {
    pub(crate) bank: Partner,
    pub(crate) warehouse: Partner,
}

#[service]
impl Baskets {
    /// Charges the card and reserves all articles at once.
    async fn place(&self, cmd: PlaceBasket, saga: &Saga) -> Answer<Order, ShopError> {
        let PlaceBasket { order, card, items } = cmd;
        let (payment, item) = (saga.id("payment"), Item::total(&items));
        let charge = Charge { payment, card, cents: item.cents };
        let charged = saga
            .run("charge", || self.bank.post("/charges", &charge))
            .compensate(Refund { payment });
        try_join(charged, try_join_all(items.iter().map(|item| self.reserve(item, saga)))).await?;
        saga.send(CreateOrder { order, item, status: Status::Paid }).await
    }
}

impl Baskets {
    /// Has a bug on purpose, for `--paused`: if a basket has an article twice, two steps get the same name.
    async fn reserve(&self, item: &Item, saga: &Saga) -> Answer<(), ShopError> {
        let name = ("reserve", &item.sku);
        let reservation = saga.id(&name);
        let reserve = Reserve { reservation, sku: item.sku.clone(), pieces: item.pieces };
        saga.run(&name, || self.warehouse.post("/reservations", &reserve))
            .compensate(Release { reservation })
            .await
    }
}
