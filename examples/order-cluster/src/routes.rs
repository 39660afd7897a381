//! Maps HTTP paths to the commands and queries of the order service, with and without authentication.

use catga::http::{Routes, get, post};

use crate::messages::{
    CancelOrder, CancelOwnOrder, CreateOrder, GetOrder, GetOrderPage, GetOwnOrder,
};
use crate::order::Order;

/// Returns the routes for a server without authentication, on which any client may act for any customer.
pub fn routes() -> Routes {
    Routes::new("Order service")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", post::<CreateOrder>().created(location))
        .route("/orders/{orderId}", get::<GetOrder>())
        .route(
            "/orders/customer/{customerId}",
            get::<GetOrderPage>().operation("GetCustomerOrders"),
        )
        .route("/orders/{orderId}/cancel", post::<CancelOrder>())
        .history::<Order>()
}

/// Returns the same routes for a server with authentication. `caller_is` makes the caller the customer of each message.
///
/// ```no_run
/// let keys = catga::http::ApiKeys::in_file("keys.toml")?;
/// let routes = order_cluster::routes::routes_of_callers().callers(keys);
/// # Ok::<(), catga::Error>(())
/// ```
pub fn routes_of_callers() -> Routes {
    const CUSTOMER: &str = "customerId";
    let create = post::<CreateOrder>().created(location);
    let read = get::<GetOwnOrder>().operation("GetOrder");
    let list = get::<GetOrderPage>().operation("GetCustomerOrders");
    let cancel = post::<CancelOwnOrder>().operation("CancelOrder");
    Routes::new("Order service")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", create.caller_is(CUSTOMER))
        .route("/orders/{orderId}", read.caller_is(CUSTOMER))
        .route("/orders/customer/{customerId}", list.caller_is(CUSTOMER))
        .route("/orders/{orderId}/cancel", cancel.caller_is(CUSTOMER))
        .history::<Order>()
}

/// Returns the path of a new order, for the header `Location`.
fn location(order: &Order) -> String {
    format!("/orders/{}", order.order_id)
}
