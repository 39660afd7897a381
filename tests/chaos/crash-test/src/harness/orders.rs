//! The order service, as its clients see it.

use anyhow::Result;
use catga::Uuid;
use catga_cli::client::{Call, Client};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;

use super::{Patience, describe, linearizable, violation};

/// An order.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// Its id.
    pub order_id: Uuid,
    /// Its state.
    pub status: OrderStatus,
    /// The product.
    pub product_id: String,
    /// The quantity of the product.
    pub quantity: u32,
    /// The customer.
    pub customer_id: String,
    /// When it was placed.
    pub created_at: String,
}

/// The state of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OrderStatus {
    /// It was placed.
    Created,
    /// It was cancelled.
    Cancelled,
}

#[derive(Deserialize)]
struct Page {
    orders: Vec<Order>,
    /// Leads to the older orders.
    next: Option<u64>,
}

/// Returns the request for an order whose product is its key. So a second order of a key shows in the list.
pub fn order_call(key: &str, quantity: u32, customer: &str) -> Call {
    let order = json!({ "productId": key, "quantity": quantity, "customerId": customer });
    Call::post("/orders", &order).keyed(key)
}

/// Returns all orders of `customer` by linearizable reads, the newest last.
///
/// # Errors
/// A violation, if the node does not list them.
pub async fn orders_of(
    customer: &str,
    client: &mut Client,
    patience: Patience,
) -> Result<Vec<Order>> {
    let mut orders = Vec::new();
    let mut query = String::new();
    loop {
        let call = linearizable(Call::get(format!("/orders/customer/{customer}{query}")));
        let answer = patience.send(client, &call).await?.answer;
        if answer.status == StatusCode::NOT_FOUND {
            return Ok(orders);
        }
        let Some(page) = answer.json::<Page>() else {
            return Err(violation(format!("the orders of {customer}: {}", describe(&answer))));
        };
        orders.splice(..0, page.orders);
        let Some(next) = page.next else { return Ok(orders) };
        query = format!("?before={next}");
    }
}
