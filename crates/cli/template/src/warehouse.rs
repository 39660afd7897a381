//! A stand-in for an external system, in the memory of each process. Replace it by the client of a real one.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use catga::prelude::*;

use crate::shop::OrderError;

/// Reserves items, and gives the guarantees that a saga needs from an external system.
#[derive(Default)]
pub(crate) struct Warehouse {
    /// The item of each reservation, or `None` once the reservation is released.
    reservations: Mutex<BTreeMap<Uuid, Option<String>>>,
}

impl Warehouse {
    /// Reserves `item`. A saga may repeat a call, so a second call with the same `reservation` changes nothing, even
    /// after the release.
    pub(crate) async fn reserve(&self, reservation: Uuid, item: &str) -> Answer<(), OrderError> {
        if item == "unicorn" {
            return Err(OrderError::OutOfStock.into());
        }
        self.reservations().entry(reservation).or_insert_with(|| Some(item.to_owned()));
        Ok(())
    }

    /// Releases a reservation. Its id is remembered, because a slow call of `reserve` may still arrive afterwards.
    pub(crate) async fn release(&self, reservation: Uuid) -> Answer<()> {
        self.reservations().insert(reservation, None);
        Ok(())
    }

    pub(crate) fn reservations(&self) -> MutexGuard<'_, BTreeMap<Uuid, Option<String>>> {
        self.reservations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
