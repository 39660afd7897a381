//! The time that a call sets for its idempotency key.

use std::time::Duration;

use catga::prelude::*;
use catga::{FaultCode, Outcome};
use catga_tests::orders::{CreateOrder, Orders};

#[test]
fn a_time_without_a_key_is_refused_before_the_handler_runs() {
    catga_testkit::run(1, async |host| {
        let builder = Catga::builder().host(host).service(|n| Orders { book: n.projection() });
        let node = builder.start().await.expect("it starts");
        let send =
            || node.send(CreateOrder::for_customer("ann")).remembered(Duration::from_secs(9));
        let before = node.position();
        let refused = send().await.expect_err("it has no key");
        let fault = refused.fault().expect("a fault");
        assert_eq!(
            (fault.code(), fault.outcome()),
            (FaultCode::InvalidMessage, Outcome::NotExecuted)
        );
        assert!(fault.message().contains("add `.key("), "{fault}");
        assert_eq!(node.position(), before);
        send().key("k").await.expect("the key may come second");
    });
}
