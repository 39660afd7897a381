//! Puts the services together, as one program or as four applications. No other code knows the difference.
//!
//! Each public function returns the builder and the routes of one application. An *import* stands in for a service that
//! runs in another application. An *export* says which applications may call this one, or copy its events. The
//! parameter `calls` is the transport between the applications, such as NATS.

use catga::applications::transport::CallTransport;
use catga::applications::{Export, Import};
use catga::prelude::*;
use catga::{Builder, Routes};

use crate::contracts::inventory::InventoryApi;
use crate::contracts::orders::OrderEvents;
use crate::contracts::payments::{PaymentEvents, PaymentsApi};
use crate::payments::next_release;
use crate::{inventory, notifications, orders, payments};

/// The single program: all four services, with one journal.
pub fn monolith() -> (Builder, Routes) {
    let builder = Catga::builder()
        .module("orders", orders::module)
        .module("payments", payments::module)
        .module("inventory", inventory::module)
        .module("notifications", notifications::module);
    let mut routes = titled("Shop");
    for add_routes in [orders::routes, payments::routes, inventory::routes, notifications::routes] {
        routes = add_routes(routes);
    }
    (builder, routes)
}

/// The next release of the single program, whose application is named `shop`. An import takes the place of the module
/// `payments`.
pub fn shop_without_payments(calls: impl CallTransport) -> (Builder, Routes) {
    let builder = Catga::builder()
        .module("orders", orders::module)
        .import(Import::new("payments", calls).contract::<PaymentsApi>().events::<PaymentEvents>())
        .module("inventory", inventory::module)
        .module("notifications", notifications::module);
    let mut routes = titled("Shop");
    for add_routes in [orders::routes, inventory::routes, notifications::routes] {
        routes = add_routes(routes);
    }
    (builder, routes)
}

/// The application `orders`. Imports take the place of the two modules that its saga uses.
pub fn orders(calls: impl CallTransport + Clone) -> (Builder, Routes) {
    let builder = Catga::builder()
        .module("orders", orders::module)
        .import(Import::new("payments", calls.clone()).contract::<PaymentsApi>())
        .import(Import::new("inventory", calls.clone()).contract::<InventoryApi>())
        .export(Export::new().events::<OrderEvents>().caller("notifications").over(calls));
    (builder, orders::routes(titled("Orders")))
}

/// The application `payments`.
pub fn payments(calls: impl CallTransport + Clone) -> (Builder, Routes) {
    let builder = Catga::builder().module("payments", payments::module);
    export_payments(builder, || Export::new().contract::<PaymentsApi>(), calls)
}

/// The next release of the application `payments`. The other three need no change.
pub fn upgraded_payments(calls: impl CallTransport + Clone) -> (Builder, Routes) {
    let builder = Catga::builder().module("payments", next_release::module);
    export_payments(builder, || Export::new().contract::<next_release::PaymentsApi>(), calls)
}

/// Adds the exports of either release of payments. `commands` returns an export with the commands of that release.
///
/// Each group of callers has an export of its own, so `notifications` can copy the events but cannot charge. A trusted
/// caller may also name the user for whom it calls.
fn export_payments(
    builder: Builder,
    commands: fn() -> Export,
    calls: impl CallTransport + Clone,
) -> (Builder, Routes) {
    let builder = builder
        .export(commands().trusted_caller("orders").caller("backoffice").over(calls.clone()))
        .export(commands().events::<PaymentEvents>().trusted_caller("shop").over(calls.clone()))
        .export(Export::new().events::<PaymentEvents>().caller("notifications").over(calls));
    (builder, payments::routes(titled("Payments")))
}

/// The application `inventory`.
pub fn inventory(calls: impl CallTransport) -> (Builder, Routes) {
    let builder = Catga::builder()
        .module("inventory", inventory::module)
        .export(Export::new().contract::<InventoryApi>().trusted_caller("orders").over(calls));
    (builder, inventory::routes(titled("Inventory")))
}

/// The application `notifications`. It copies the events of `orders` and `payments` into its own journal.
pub fn notifications(calls: impl CallTransport + Clone) -> (Builder, Routes) {
    let builder = Catga::builder()
        .module("notifications", notifications::module)
        .import(Import::new("orders", calls.clone()).events::<OrderEvents>())
        .import(Import::new("payments", calls).events::<PaymentEvents>());
    (builder, notifications::routes(titled("Notifications")))
}

/// Returns empty routes, with the title of their OpenAPI document.
fn titled(title: &str) -> Routes {
    Routes::new(title).version(env!("CARGO_PKG_VERSION"))
}
