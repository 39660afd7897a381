//! A release renames the variant of a rejection, and keeps its code.

use std::path::Path;
use std::time::Duration;

use catga::applications::{Export, Import, MemoryCalls};
use catga::prelude::*;
use catga::{Builder, DataDir, MessagePack};
use catga_testkit::run;
use catga_tests::{TestCluster, copy_dir, leader};
use catga_vocabulary::{EncodedRejection, read_back};

const LOAN: Uuid = Uuid::from_u128(7);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "book.returned", stream = Book, key = book)]
struct Returned {
    book: u32,
}

#[derive(Clone, Default)]
struct Book;

#[aggregate(name = "book")]
impl Book {
    fn returned(&mut self, _event: &Returned) {}
}

macro_rules! library {
    ($release:ident calls it $lent:ident) => {
        mod $release {
            use super::*;

            #[derive(DomainError, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
            #[error("the book is not there")]
            pub(super) enum Missing {
                Lost {
                    loan: Uuid,
                },
                #[rejection(code = "book.lent")]
                $lent {
                    loan: Uuid,
                },
            }

            pub(super) const LENT: Answer<(), Missing> =
                Err(Failure::Domain(Missing::$lent { loan: LOAN }));

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "book.borrow", error = Missing)]
            pub(super) struct Borrow {}

            /// A saga that answers as its step did. If true, it waits for an event in between.
            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "book.order", error = Missing)]
            pub(super) struct Order(pub(super) bool);

            pub(super) struct Shelf;

            #[service]
            impl Shelf {
                async fn borrow(&self, _cmd: Borrow, _tx: &mut Tx) -> Answer<(), Missing> {
                    LENT
                }
            }

            pub(super) struct Desk;

            #[service]
            impl Desk {
                async fn order(&self, Order(waits): Order, saga: &Saga) -> Answer<(), Missing> {
                    assert_eq!(saga.run("ask", || async { LENT }).await, LENT);
                    let answer = saga.send(Borrow {}).await;
                    if waits {
                        saga.next::<Returned>(&1).await?;
                    }
                    answer
                }
            }

            contract! { pub(super) Api: Borrow }

            pub(super) fn builder() -> Builder {
                Catga::builder().service(|_| Shelf).service(|_| Desk)
            }
        }
    };
}

library!(old calls it Out);
library!(new calls it OnLoan);

/// `GOLDEN_REJECTION_CODES=DIR` writes such a directory.
#[tokio::test]
async fn retries_of_a_command_and_of_a_saga_get_the_renamed_rejection() {
    let start = async |builder: Builder, dir: &Path| {
        let data = DataDir::new(dir).segment_bytes(4096);
        builder.name("golden").data_dir(data).start().await.expect("it starts")
    };
    let [fresh, stored] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let node = start(old::builder(), fresh.path()).await;
    assert_eq!(node.send(old::Borrow {}).key("k").await, old::LENT);
    assert_eq!(node.send(old::Order(false)).key("k").await, old::LENT);
    node.shutdown().await;
    if let Some(to) = std::env::var_os("GOLDEN_REJECTION_CODES") {
        copy_dir(fresh.path(), Path::new(&to));
    }
    copy_dir(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/rejection-codes"),
        stored.path(),
    );
    for dir in [fresh, stored] {
        let node = start(new::builder(), dir.path()).await;
        assert_eq!(node.send(new::Borrow {}).key("k").await, new::LENT);
        assert_eq!(node.send(new::Order(false)).key("k").await, new::LENT);
        node.shutdown().await;
    }
}

#[test]
fn forwarded_commands_and_open_sagas_outlast_a_rolling_rename() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let mut nodes = cluster.start_all(|_| old::builder()).await;
        nodes[0].send(old::Order(true)).key("k").await.expect_err("it still waits");
        let last = leader(&nodes);
        for number in [1, 2, 0].map(|it| (last + it) % 3) {
            cluster.restart(&mut nodes, number, new::builder(), cluster.config(number)).await;
            assert_eq!(nodes[number].send(new::Borrow {}).key("k").await, new::LENT);
        }
        nodes[0].publish(Returned { book: 1 }).await.expect("recorded");
        let order = nodes[0].send(new::Order(true)).key("k");
        assert_eq!(order.deadline(Duration::from_secs(60)).await, new::LENT);
    });
}

#[test]
fn an_importer_reads_a_rejection_that_its_exporter_has_renamed() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<new::Api>().caller("desk").over(calls.of("shelf"));
        let _shelf =
            new::builder().export(export).host(host.clone()).start().await.expect("starts");
        let import = Import::new("shelf", calls.of("desk")).contract::<old::Api>();
        let desk = Catga::builder().import(import).service(|_| old::Desk).host(host);
        let desk = desk.start().await.expect("it starts");
        assert_eq!(desk.send(old::Borrow {}).await, old::LENT);
        assert_eq!(desk.send(old::Order(false)).await, old::LENT);
    });
}

fn read_as<E: DomainError>(error: &impl DomainError) -> Option<E> {
    let payload = read_back::<MessagePack, _>(error).expect("encoded").bytes;
    EncodedRejection { payload, code: Some(error.code().into()) }.decode::<MessagePack, E>().ok()
}

#[test]
fn the_code_finds_its_variant_in_each_representation_unless_two_have_it() {
    macro_rules! check {
        ($($representation:tt)*) => {{
            #[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
            #[error("no")]
            #[serde($($representation)*)]
            enum Old { Shut, Out { loan: Uuid, note: String }, Torn, Gone }

            #[derive(DomainError, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
            #[error("no")]
            #[serde($($representation)*)]
            enum New {
                #[rejection(code = "out")]
                OnLoan { loan: Uuid, note: String },
                #[rejection(code = "shut")]
                #[serde(alias = "Locked")]
                Closed,
                #[rejection(code = "torn")]
                TornPage,
                #[rejection(code = "torn")]
                TornCover,
            }

            assert_eq!(read_as(&Old::Shut), Some(New::Closed));
            let read = read_as(&Old::Out { loan: LOAN, note: "Out".into() });
            assert_eq!(read, Some(New::OnLoan { loan: LOAN, note: "Out".into() }));
            assert_eq!((read_as::<New>(&Old::Torn), read_as::<New>(&Old::Gone)), (None, None));
        }};
    }
    check!(rename_all = "kebab-case");
    check!(tag = "type");
    check!(tag = "type", content = "fields");
}
