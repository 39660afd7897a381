//! The commands that save incident files.

use catga_testkit::given;

use crate::saga_commands::billing::{Billing, Served};
use crate::visits::{CountVisit, Counter};

#[test]
fn a_saga_and_a_stream_are_saved_for_a_test() {
    let dir = tempfile::tempdir().expect("a directory");
    let [saga, stream] = ["new/saga.json", "stream.json"].map(|name| dir.path().join(name));
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let node = Served::start(Billing::default().builder().service(|_| Counter)).await;
        node.place("-a/..", "ann");
        node.lists("sagas list --state paused", 1).await;
        let export =
            format!("sagas export --principal ann --into {} -- order.place -a/..", saga.display());
        node.prints(&export, "no erasure reaches this copy");
        node.fails(&export, "cannot create");

        node.0.send(CountVisit { page: "home".into() }).await.expect("it is counted");
        let position = node.0.position();
        node.0.send(CountVisit { page: "home".into() }).await.expect("it is counted");
        let into = stream.display();
        node.fails(&format!("events export visits/none --into {into}"), "visits/none");
        node.prints(
            &format!("events export visits/home --position {position} --into {into}"),
            ".incident(",
        );
    });
    given().incident(saga).when_replayed(Billing::default).then_continues();
    assert_eq!(std::fs::read_to_string(stream).expect("it is saved").matches("payload").count(), 1);
}
