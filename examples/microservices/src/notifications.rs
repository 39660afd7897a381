//! The notification service, which tells customers about their orders and refunds. It only reads events, so no other
//! service waits for it.

use catga::http::get;
use catga::prelude::*;
use catga::{Layer, Module, Routes};
use utoipa::ToSchema;

use crate::contracts::orders::Placed;
use crate::contracts::payments::{Charged, Refunded};

/// Adds the service to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module.service(|wiring| Notifications { digest: wiring.projection() })
}

/// Adds the routes of the service.
pub fn routes(routes: Routes) -> Routes {
    routes.route("/digest", get::<GetDigest>())
}

/// Asks for the digest.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "notifications.digest", reply = Digest)]
struct GetDigest {}

/// A summary for the owner of the shop, from the events of two services.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Digest {
    /// The number of placed orders.
    pub orders: u64,
    /// The sum of the payments, in cents.
    pub charged: u64,
    /// The sum of the refunds, in cents.
    pub refunded: u64,
}

#[projection(name = "notifications.digest", version = 1)]
impl Digest {
    fn placed(&mut self, _event: &Placed) {
        self.orders += 1;
    }

    fn charged(&mut self, event: &Charged) {
        self.charged += u64::from(event.cents);
    }

    fn refunded(&mut self, event: &Refunded) {
        self.refunded += u64::from(event.cents);
    }
}

/// The two subscribers of the service, and the handler of its query.
struct Notifications {
    digest: View<Digest>,
}

#[service]
impl Notifications {
    #[subscriber(name = "notifications.confirmation", each = "cluster", from = "start")]
    async fn confirm(&self, event: &Placed, delivery: &Delivery) -> Result<(), Fault> {
        let text = format!("{} {} are on their way", event.quantity, event.sku);
        mail(event.order, &text, delivery);
        Ok(())
    }

    #[subscriber(name = "notifications.refund", each = "cluster", from = "start")]
    async fn announce_refund(&self, event: &Refunded, delivery: &Delivery) -> Result<(), Fault> {
        let text = format!("{} cents were refunded", event.cents);
        mail(event.order, &text, delivery);
        Ok(())
    }

    async fn digest(&self, _query: GetDigest) -> Answer<Digest> {
        Ok(self.digest.read(|digest| *digest)?)
    }
}

/// Logs a mail, in place of a call of a mail provider.
///
/// An event may be delivered again after a crash. Both deliveries have the same idempotency key, with which a provider
/// sends the mail once.
fn mail(order: u64, text: &str, delivery: &Delivery) {
    tracing::info!(order, key = delivery.idempotency_key(), "mail: {text}");
}
