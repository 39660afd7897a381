//! The HTTP client for the bank and the warehouse. It never retries a request, because the saga retries a step that
//! fails with a fault.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use catga::{Answer, Failure, Fault};
use catga_cli::client::{Call, Client};
use serde::{Deserialize, Serialize};

use super::messages::ShopError;

/// A client of one external system.
pub(crate) struct Partner {
    address: SocketAddr,
    /// The connections that no request uses at the moment.
    idle: Mutex<Vec<Client>>,
}

/// The body of an HTTP error.
#[derive(Default, Deserialize)]
pub(crate) struct Problem {
    pub(crate) code: String,
}

impl Partner {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, idle: Mutex::default() }
    }

    /// Posts the request of a step, and turns the partner's rejections into those of the shop.
    pub(crate) async fn post(&self, path: &str, body: &impl Serialize) -> Answer<(), ShopError> {
        let rejection_of = |code: &str| match code {
            "payment.declined" => Some(ShopError::Declined),
            "stock.unavailable" => Some(ShopError::OutOfStock),
            _ => None,
        };
        self.call(path, body, rejection_of).await
    }

    /// Posts `body` to `path`.
    ///
    /// If the partner answers with an error, `rejection_of` gets its code, and may return a rejection, which is final.
    /// Any other error is a fault, which the saga retries.
    pub(crate) async fn call<E>(
        &self,
        path: &str,
        body: &impl Serialize,
        rejection_of: fn(&str) -> Option<E>,
    ) -> Answer<(), E> {
        let mut client = self.idle().pop().unwrap_or_else(|| Client::new(vec![self.address]));
        let answer = client.send(&Call::post(path, body)).await;
        let answer =
            answer.map_err(|error| Failure::Fault(self.fault(path, &error.to_string())))?;
        self.idle().push(client);

        if answer.status.is_success() {
            return Ok(());
        }
        let Problem { code } = answer.json().unwrap_or_default();
        match rejection_of(&code) {
            Some(rejection) => Err(Failure::Domain(rejection)),
            None => Err(Failure::Fault(self.fault(path, &format!("{} {code}", answer.status)))),
        }
    }

    fn fault(&self, path: &str, why: &str) -> Fault {
        Fault::internal(format!("POST http://{}{path} failed: {why}", self.address))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Client>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
