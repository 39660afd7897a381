//! The HTTP routes of the messages.

use catga::http::{Routes, get, post};

use crate::messages::{
    CancelOrder, CancelOwnOrder, CreateOrder, GetOrder, GetOrderPage, GetOwnOrder,
};
use crate::order::Order;

/// Returns the routes of the service.
pub fn routes() -> Routes {
    Routes::new("Order service")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", post::<CreateOrder>().created(|it| format!("/orders/{}", it.order_id)))
        .route("/orders/{orderId}", get::<GetOrder>())
        .route(
            "/orders/customer/{customerId}",
            get::<GetOrderPage>().operation("GetCustomerOrders"),
        )
        .route("/orders/{orderId}/cancel", post::<CancelOrder>())
        .history::<Order>()
}

/// Returns the same routes for a server with callers, in which the caller is the customer.
///
/// ```no_run
/// let keys = catga::http::ApiKeys::in_file("keys.toml")?;
/// let routes = order_cluster::routes::routes_of_callers().callers(keys);
/// # Ok::<(), catga::Error>(())
/// ```
pub fn routes_of_callers() -> Routes {
    const CUSTOMER: &str = "customerId";
    let create = post::<CreateOrder>().created(|it| format!("/orders/{}", it.order_id));
    let list = get::<GetOrderPage>().operation("GetCustomerOrders");
    let cancel = post::<CancelOwnOrder>().operation("CancelOrder");
    Routes::new("Order service")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", create.caller_is(CUSTOMER))
        .route("/orders/{orderId}", get::<GetOwnOrder>().operation("GetOrder").caller_is(CUSTOMER))
        .route("/orders/customer/{customerId}", list.caller_is(CUSTOMER))
        .route("/orders/{orderId}/cancel", cancel.caller_is(CUSTOMER))
        .history::<Order>()
}
