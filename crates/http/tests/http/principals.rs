//! Who the caller of a request is.

use axum::http::HeaderMap;
use catga::Limits;

use crate::app::TestApp;
use crate::order_routes::{node, routes};

#[tokio::test]
async fn a_key_belongs_to_the_caller_whom_the_headers_name() {
    let user = |headers: &HeaderMap| Some(headers.get("x-user")?.to_str().ok()?.to_owned());
    let (node, _) = node(Limits::default()).await;
    let app = TestApp::new(node, routes().principal(user));
    let order = async |user, customer| {
        app.order(&[("x-user", user), ("idempotency-key", "a-1")], customer).await
    };
    let ann = order("ann", "ann").await;
    assert_eq!((ann.status.as_u16(), order("bob", "bob").await.status.as_u16()), (201, 201));
    assert_eq!(order("ann", "ann").await.body, ann.body);
    assert_eq!(order("ann", "bob").await.status, 422);
}
