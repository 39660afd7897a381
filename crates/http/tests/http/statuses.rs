//! Statuses and their problem documents.

use crate::order_routes::{OrderError, start, start_with};
use catga::{FaultCode, Limits};
use catga_http::Problem;
use serde_json::json;

#[tokio::test]
async fn a_created_resource_is_201_also_for_a_repeated_key() {
    let shop = start().await;
    let key = [("idempotency-key", "k-1")];
    let first = shop.order(&key, "C").await;
    assert_eq!(first.status, 201, "{first:?}");
    let order = first.json();
    let id = order["orderId"].as_str().expect("an id");
    assert_eq!(first.header("location"), Some(format!("/orders/{id}").as_str()));
    let proxied = shop.order(&[("x-forwarded-prefix", "/shop")], "C").await;
    assert!(proxied.header("location").is_some_and(|at| at.starts_with("/shop/orders/")));
    assert_eq!(order, json!({"orderId": id, "customerId": "C", "cancelled": false}));

    let again = shop.order(&key, "C").await;
    assert_eq!((again.status.as_u16(), again.json()), (201, order.clone()));
    assert_eq!(again.header("location"), first.header("location"));
    assert_eq!(again.header("catga-position"), first.header("catga-position"));

    let other = shop.order(&key, "D").await;
    assert_eq!((other.status.as_u16(), &other.json()["code"]), (422, &json!("payload-mismatch")));
}

#[tokio::test]
async fn a_found_resource_is_200_and_a_missing_one_404() {
    let shop = start().await;
    let order = shop.order(&[], "C").await.json();
    let id = order["orderId"].as_str().expect("an id");
    let got = shop.send(&format!("GET /orders/{id}"), &[], "").await;
    assert_eq!((got.status.as_u16(), got.json()), (200, order.clone()));
    assert_eq!(got.header("content-type"), Some("application/json"));
    let missing = "00000000-0000-0000-0000-000000000000";
    let got = shop.send(&format!("GET /orders/{missing}"), &[], "").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (404, &json!("order.not-found")));
}

#[tokio::test]
async fn an_empty_reply_is_204() {
    let shop = start().await;
    let got = shop.send("DELETE /orders/7", &[], "").await;
    assert_eq!((got.status.as_u16(), got.body.as_slice()), (204, &[][..]));
}

#[tokio::test]
async fn a_rejection_has_the_status_of_its_kind() {
    let shop = start().await;
    let cases = [
        ("no-order", 404, "order.not-found", "Order not found"),
        ("cancelled", 409, "order.cancelled", "Order cancelled"),
        ("nonsense", 400, "nonsense", "Nonsense"),
        ("not-yours", 403, "not-yours", "Not yours"),
        // The handler takes no `Tx`, so a proxy must not repeat it.
        ("bank-away", 504, "bank-away", "Bank away"),
    ];
    for (how, status, code, title) in cases {
        let got = shop.send(&format!("PUT /probe/fail/{how}"), &[], "").await;
        let problem = got.json();
        assert_eq!(got.status, status, "{problem}");
        assert_eq!(got.header("content-type"), Some("application/problem+json"));
        assert_eq!(got.header("retry-after"), None);
        assert_eq!(problem["type"], format!("urn:catga:refusal:{code}"));
        assert_eq!((&problem["code"], &problem["title"]), (&json!(code), &json!(title)));
        assert_eq!(problem["outcome"], "unknown");
        assert_eq!(problem["retryable"], false);
        assert_eq!(problem["traceId"].as_str().map(str::len), Some(32));
    }
    let unrun = |error: OrderError| Problem::from(catga::Failure::Domain(error));
    assert!(unrun(OrderError::BankAway).is_retryable());
    assert!(!unrun(OrderError::Cancelled).is_retryable());
}

#[tokio::test]
async fn cancelling_twice_is_409() {
    let shop = start().await;
    let order = shop.order(&[], "C").await.json();
    let line = format!("POST /orders/{}/cancel", order["orderId"].as_str().expect("an id"));
    let first = shop.send(&line, &[], r#"{"reason":"twice"}"#).await;
    assert_eq!((first.status.as_u16(), &first.json()["cancelled"]), (200, &json!(true)));
    let second = shop.send(&line, &[], r#"{"reason":"twice"}"#).await;
    assert_eq!(second.status, 409);
    assert_eq!(second.json()["detail"], "the order is cancelled already");
}

#[tokio::test]
async fn every_fault_has_its_status_and_outcome() {
    let shop = start().await;
    for code in FaultCode::ALL {
        let expected = match code.as_str() {
            "invalid-message" => 400,
            "denied" => 403,
            "not-found" => 404,
            "forgotten" => 404,
            "wrong-version" | "lease-lost" | "wrong-shard" => 409,
            "stream-exists" | "stream-ended" | "saga-cancelled" | "saga-failed" | "wrong-state" => {
                409
            }
            "person-erased" => 410,
            "command-too-large" => 413,
            "payload-mismatch" | "position-unknown" => 422,
            "keys-exhausted" => 429,
            "backup-failed" | "panicked" | "unreadable" | "internal" | "answer-too-large" => 500,
            "storage-failed" => 500,
            "no-handler" => 501,
            "deadline-in-doubt" | "expired" | "in-doubt" | "step-timed-out" => 504,
            // This handler is not the saga.
            "saga-running" => 504,
            "storage-full" => 507,
            _ => 503,
        };
        let fault = catga::Fault::new(*code, "");
        let unknown = expected == 504 || code.as_str().starts_with("saga-");
        let unrun = Problem::from(fault.clone());
        assert_eq!(unrun.outcome() == catga::errors::Outcome::Unknown, unknown, "{code:?}");
        assert_eq!(unrun.is_retryable(), fault.is_retryable() && !unknown, "{code:?}");
        let unrun = axum::response::IntoResponse::into_response(unrun);
        assert_eq!(unrun.status(), expected, "{code:?}");
        assert_eq!(unrun.headers().contains_key("retry-after"), matches!(expected, 429 | 503));

        // This handler has run, and without a transaction a repeated key runs it again.
        let expected = if expected == 503 { 504 } else { expected };
        let line = format!("PUT /probe/fail/{}", code.as_str());
        for keyed in [false, true] {
            let headers: &[_] = if keyed { &[("idempotency-key", "k")] } else { &[] };
            let got = shop.send(&line, headers, "").await;
            let problem = got.json();
            assert_eq!(got.status, expected, "{problem}");
            assert_eq!(problem["status"], expected);
            assert_eq!(problem["code"], code.as_str());
            assert_eq!(problem["type"], format!("urn:catga:fault:{}", code.as_str()));
            assert_eq!(problem["outcome"], "unknown");
            assert_eq!(problem["retryable"], false, "{code:?}");
            assert_eq!(got.header("retry-after").is_some(), expected == 429);
        }
    }
}

#[tokio::test]
async fn a_key_makes_retries_safe_if_the_handler_takes_a_transaction() {
    let shop = start().await;
    for (key, retryable) in [(&[][..], false), (&[("idempotency-key", "k")], true)] {
        let got = shop.order(key, "in-doubt").await;
        assert_eq!((got.status.as_u16(), &got.json()["retryable"]), (504, &json!(retryable)));
    }
}

#[tokio::test]
async fn a_panic_is_500_with_the_trace_id_and_without_its_message() {
    let shop = start().await;
    let trace = ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    let got = shop.send("PUT /probe/fail/panic", &[trace], "").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (500, &json!("panicked")));
    assert_eq!(got.json()["traceId"], "4bf92f3577b34da6a3ce929d0e0e4736");
    assert!(!String::from_utf8_lossy(&got.body).contains("is 4711"), "{got:?}");
}

#[tokio::test]
async fn a_failure_after_the_handler_has_an_unknown_outcome() {
    let shop = start().await;
    // The route's function for the location panics.
    let got = shop.send("PUT /probe/fail/well", &[], "").await;
    assert_eq!((got.status.as_u16(), &got.json()["outcome"]), (500, &json!("unknown")));
}

#[tokio::test]
async fn all_errors_of_a_request_are_reported_together() {
    let shop = start().await;
    let headers = [
        ("idempotency-key", "a b"),
        ("catga-position", "x"),
        ("prefer", "wait=soon"),
        ("catga-read", "local"),
    ];
    let body = r#"{"customerId":"C","colour":1,"items":[{"productId":"P","quantity":0,"size":2}]}"#;
    let got = shop.send("POST /orders", &headers, body).await;
    assert_eq!(got.status, 400);
    assert_eq!(got.json()["code"], "invalid-message");
    let mut errors = got.errors();
    errors.sort_unstable();
    assert_eq!(
        errors,
        [
            "Catga-Position: must be a position as an answer carries it, such as `1a2b-0-ff`",
            "Catga-Read: is for queries, and this is a command",
            "Idempotency-Key: must be 1 to 255 visible ASCII characters without blanks",
            "Prefer: wait must be a number of seconds, such as `wait=5` or `wait=0.5`",
            "colour: is not a field of this message",
            "items[0].quantity: must be at least 1",
            "items[0].size: is not a field of this message",
        ]
    );
}

#[tokio::test]
async fn a_message_that_fails_its_check_is_400() {
    let shop = start().await;
    let got = shop.send("POST /orders", &[], r#"{"customerId":"C","items":[]}"#).await;
    assert_eq!((got.status.as_u16(), got.errors()), (400, vec!["items: must not be empty".into()]));
}

#[tokio::test]
async fn an_invalid_body_is_400() {
    let shop = start().await;
    let got = shop.send("POST /orders", &[], "").await;
    assert_eq!(got.errors(), ["customerId: is required", "items: is required"]);
    let got = shop.send("POST /orders", &[], "{\"customerId\":").await;
    assert_eq!(got.status, 400);
    assert!(got.errors()[0].starts_with("body: the body is not JSON"), "{got:?}");
    // An array of the fields: another release may have another order.
    let got = shop.send("POST /orders", &[], r#"["C",[["P",1]]]"#).await;
    let what = "body: the body must be an object of the message's fields, and is an array";
    assert_eq!((got.status.as_u16(), got.errors()), (400, vec![what.to_owned()]));
    let got = shop.send("POST /orders/7/cancel", &[], r#"{"orderId":"8"}"#).await;
    let errors = got.errors();
    assert!(errors[0].starts_with("orderId: "), "{errors:?}");
    assert!(errors.contains(&"reason: is required".to_owned()), "{errors:?}");
}

#[tokio::test]
async fn an_unknown_path_is_404_and_another_method_405_with_allow() {
    let shop = start().await;
    let got = shop.send("GET /nowhere", &[], "").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (404, &json!("no-route")));
    let got = shop.send("PATCH /orders/7", &[], "").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (405, &json!("method-not-allowed")));
    assert_eq!(got.header("allow"), Some("GET,HEAD,DELETE"));
    let got = shop.send("POST /health", &[], "").await;
    assert_eq!((got.status.as_u16(), got.header("allow")), (405, Some("GET,HEAD")));
}

#[tokio::test]
async fn a_body_of_another_type_is_415_and_one_over_the_limit_413() {
    let mut limits = Limits::default();
    limits.command_bytes = 100;
    let shop = start_with(limits).await;
    let got = shop.send("POST /orders", &[("content-type", "text/plain")], "{}").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (415, &json!("not-json")));
    let body = format!(r#"{{"customerId":"{}","items":[]}}"#, "C".repeat(100));
    for headers in [&[][..], &[("content-length", "137")]] {
        let got = shop.send("POST /orders", headers, &body).await;
        assert_eq!((got.status.as_u16(), &got.json()["code"]), (413, &json!("command-too-large")));
    }
}

#[tokio::test]
async fn a_position_of_another_incarnation_is_422_and_a_future_one_503() {
    let mut limits = Limits::default();
    limits.visible_wait = std::time::Duration::from_millis(20);
    let shop = start_with(limits).await;
    let seen = shop.order(&[], "C").await;
    let id = seen.json()["orderId"].as_str().expect("an id").to_owned();
    let position = seen.header("catga-position").expect("a position").to_owned();
    let (incarnation, _) = position.split_once('-').expect("three parts");
    let cases = [
        (position.clone(), 200, None),
        (format!("{incarnation}-0-ffff"), 503, Some("position-not-reached")),
        ("1-0-1".to_owned(), 422, Some("position-unknown")),
    ];
    for (position, status, code) in cases {
        let headers = [("catga-position", position.as_str())];
        let get = shop.send(&format!("GET /orders/{id}"), &headers, "").await;
        assert_eq!((get.status.as_u16(), get.json()["code"].as_str()), (status, code), "{get:?}");
        let cancel = format!("POST /orders/{id}/cancel");
        let post = shop.send(&cancel, &headers, r#"{"reason":"r"}"#).await;
        assert_eq!(
            (post.status.as_u16(), post.json()["code"].as_str()),
            (status, code),
            "{post:?}"
        );
    }
}

#[tokio::test]
async fn exhausted_keys_are_429_with_the_time_to_retry() {
    let mut limits = Limits::default();
    limits.keys = 1;
    let shop = start_with(limits).await;
    assert_eq!(shop.order(&[("idempotency-key", "k-1")], "C").await.status, 201);
    let got = shop.order(&[("idempotency-key", "k-2")], "C").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (429, &json!("keys-exhausted")));
    let again_in: u32 = got.header("retry-after").expect("a time").parse().expect("seconds");
    assert!((86_000..=86_400).contains(&again_in), "a key is remembered for a day: {again_in}");
}

#[tokio::test]
async fn a_draining_node_answers_503_with_retry_after() {
    let shop = start().await;
    shop.node.shutdown().await;
    let got = shop.order(&[], "C").await;
    assert_eq!((got.status.as_u16(), &got.json()["code"]), (503, &json!("shutting-down")));
    assert_eq!(got.header("retry-after"), Some("1"));
}
