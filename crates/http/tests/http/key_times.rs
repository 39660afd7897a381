//! How long a route remembers idempotency keys.

use std::time::Duration;

use catga::Limits;
use catga_http::{Routes, post};

use crate::app::TestApp;
use crate::order_routes::{CreateOrder, node};

fn routes(time: Duration) -> Routes {
    Routes::new("Shop").route("/orders", post::<CreateOrder>().remembered(time))
}

#[tokio::test]
async fn a_route_sets_the_time_of_its_keys_and_takes_requests_without_one() {
    let mut limits = Limits::default();
    limits.keys = 1;
    let (node, _) = node(limits).await;
    let invalid = routes(Duration::ZERO).into_router(node.clone()).expect_err("it is too short");
    assert!(invalid.to_string().contains("POST /orders: `remembered` is 0ns"), "{invalid}");

    let shop = TestApp::new(node, routes(Duration::from_secs(600)));
    assert_eq!(shop.order(&[("x-correlation-id", "c")], "C").await.status, 200);
    assert_eq!(shop.order(&[("idempotency-key", "k-1")], "C").await.status, 200);
    let full = shop.order(&[("idempotency-key", "k-2")], "C").await;
    let again_in: u32 = full.header("retry-after").expect("a time").parse().expect("seconds");
    assert!((500..=600).contains(&again_in), "{again_in}");
}
