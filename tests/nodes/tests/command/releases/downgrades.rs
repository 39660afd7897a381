//! A single node returns to a release that cannot read its newest events.

use std::path::Path;

use catga::FaultCode;
use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "loan.fine")]
struct Fine {}

/// The number of fines in the projection and in the table.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "loan.fines", reply = (u32, Option<u32>))]
struct CountFines {}

#[derive(catga::Past, Deserialize)]
#[past(name = "loan.fined", version = 1)]
struct Former {
    book: u32,
}

macro_rules! releases {
    ($($release:ident($($event:tt)*))*) => {$(
        mod $release {
            use super::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event($($event)*, stream = Loan, key = book)]
            struct Fined { book: u32 }

            impl From<Former> for Fined {
                fn from(Former { book }: Former) -> Self { Self { book } }
            }

            #[derive(Clone, Default)]
            struct Loan;

            #[aggregate(name = "loan")]
            impl Loan {
                fn fined(&mut self, _event: &Fined) {}
            }

            #[derive(Default, Serialize, Deserialize)]
            struct Count(u32);

            #[projection(name = "count")]
            impl Count {
                fn fined(&mut self, _event: &Fined) { self.0 += 1; }
            }

            struct Fines;

            #[table(name = "fines", schema = "create table fines (book integer)")]
            impl Fines {
                fn fined(event: &Fined) -> Rows { rows!("insert into fines values ($1)", event.book) }
            }

            struct Library(View<Count>, Table<Fines>);

            #[service]
            impl Library {
                async fn fine(&self, _cmd: Fine, tx: &mut Tx) -> Answer<()> {
                    tx.append(Fined { book: 1 });
                    Ok(())
                }

                async fn count(&self, _query: CountFines) -> Answer<(u32, Option<u32>)> {
                    let count = self.0.read(|it| it.0)?;
                    Ok((count, self.1.row("select count(*) from fines", ()).await?))
                }
            }

            pub(super) fn builder() -> catga::Builder {
                Catga::builder().service(|n| Library(n.projection(), n.table()))
            }
        }
    )*};
}

releases! {
    first(name = "loan.fined")
    raised(name = "loan.fined", version = 2, past = Former)
    renamed(name = "loan.charged", past = Former)
}

async fn fine_once(builder: catga::Builder, dir: &Path, fines: u32) {
    let node = builder.data_dir(dir).start().await.expect("starts");
    node.send(Fine {}).await.expect("fined");
    assert_eq!(node.ask(CountFines {}).await, Ok((fines, Some(fines))));
    assert_eq!(node.health().findings, []);
    node.shutdown().await;
}

async fn downgrade_from(newer: fn() -> catga::Builder) {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    fine_once(first::builder(), dir, 1).await;
    // A downgrade is possible until the first event of the new schema.
    newer().data_dir(dir).start().await.expect("starts").shutdown().await;
    fine_once(first::builder(), dir, 2).await;
    fine_once(newer(), dir, 3).await;
    for fines in [4, 5] {
        let node = first::builder().data_dir(dir).start().await.expect("starts");
        assert!(node.health().findings.iter().any(|it| it.code == "release-outdated"));
        node.ask(CountFines {}).await.expect_err("its views would lack an event");
        let Err(Failure::Fault(fault)) = node.send(Fine {}).await else { panic!("no fault") };
        assert_eq!(fault.code(), FaultCode::UpgradePending);
        node.shutdown().await;
        fine_once(newer(), dir, fines).await;
        std::fs::remove_dir_all(dir.join("tables")).expect("removed");
    }
}

#[tokio::test]
async fn a_release_before_a_new_version_is_outdated() {
    downgrade_from(raised::builder).await;
}

#[tokio::test]
async fn a_release_before_a_new_name_is_outdated() {
    downgrade_from(renamed::builder).await;
}
