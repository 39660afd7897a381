//! A stand-in for an external system, in the memory of each process. Replace it by the client of a real one.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use catga::prelude::*;

use crate::shop::OrderError;

/// The item of each reservation; none once it is released.
#[derive(Default)]
pub(crate) struct Warehouse(Mutex<BTreeMap<Uuid, Option<String>>>);

impl Warehouse {
    /// A saga may repeat a call, so a reservation counts once. It does not count after its release.
    pub(crate) async fn reserve(&self, reservation: Uuid, item: &str) -> Answer<(), OrderError> {
        if item == "unicorn" {
            return Err(OrderError::OutOfStock.into());
        }
        self.reservations().entry(reservation).or_insert_with(|| Some(item.to_owned()));
        Ok(())
    }

    pub(crate) async fn release(&self, reservation: Uuid) -> Answer<()> {
        self.reservations().insert(reservation, None);
        Ok(())
    }

    pub(crate) fn reservations(&self) -> MutexGuard<'_, BTreeMap<Uuid, Option<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
