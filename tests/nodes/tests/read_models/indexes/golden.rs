//! Opens the indexes that releases have stored in `tests/golden/aggregate-indexes` and `indexes-*`.
//! They are never changed.
//!
//! `GOLDEN_INDEXES=DIR` makes the test of this build write such a directory.

use std::fs;

use catga::{Context, DataDir};
use catga_tests::{load_disk, save_disk};
use catga_vocabulary::CurrentCall;

use super::*;

// Keep this source and that of `release!`, since the files have their hash.
release!(Stored {
    #[index]
    fn open_customer(&self) -> Option<&str> {
        (self.0.status == Status::Open).then_some(&self.0.customer)
    }

    #[index]
    fn status_and_cents(&self) -> (Status, i64) {
        (self.0.status, self.0.cents)
    }
});

#[derive(Query, Serialize, Deserialize)]
#[query(name = "order.open-of-ann", reply = Vec<u32>)]
struct OpenOfAnn {}

struct Queries(catga::States<Stored>);

#[service]
impl Queries {
    async fn open(&self, _query: OpenOfAnn) -> Answer<Vec<u32>> {
        Ok(ids(&self.0.by(Stored::OPEN_CUSTOMER).is("ann").take(10).await?))
    }
}

async fn start_stored(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    let builder = builder.service(|wiring| Queries(wiring.states()));
    start_in(host, builder, DataDir::new("/data").segment_bytes(4096)).await
}

/// Writes a data directory whose last event is not in the files of the indexes, and a cursor.
fn write(golden: &Path) {
    run_one_build(async |host| {
        place_four(&start_stored(&host, commands()).await).await;
        let node = start_stored(&host, commands().separate_tenants()).await;
        node.send(placing(5, "ann", -7)).tenant("north").await.expect("placed");
        node.send(placing(6, "ann", 300)).tenant("south").await.expect("placed");
        let mut north = Context::default();
        north.tenant = Some("north".into());
        CurrentCall::of(&north).scope(save_indexes(&host, &node)).await;
        cancel(&node, 1).await;
        let list = node.states::<Stored>().all_tenants().by(Stored::STATUS_AND_CENTS);
        let page = list.page(&page_after(None, 2)).await;
        let cursor = page.expect("a page").next.expect("more pages");
        node.shutdown().await;

        save_disk(&host, golden);
        fs::write(golden.join("cursor.txt"), cursor).expect("written");
    });
}

/// The stored cursors with fewer digits are from before cursors were encrypted.
const ENCRYPTED_CURSOR_MIN: usize = 96;

/// Checks the lists of a node on the data in `golden`. Returns true if the node has continued the files.
fn check(golden: &Path) -> bool {
    run(2, async |host| {
        host.set_build_id(1);
        load_disk(&host, golden).await;

        FOLDED_ORDERS.set(0);
        let node = start_stored(&host, commands().separate_tenants()).await;
        let orders = node.states::<Stored>().all_tenants();
        assert_eq!(listed!(orders.by(Stored::OPEN_CUSTOMER).is("ann")), [4, 5, 6]);
        let list = orders.by(Stored::STATUS_AND_CENTS);
        assert_eq!(listed!(list.clone()), [5, 4, 2, 6, 3, 1]);
        let cursor = fs::read_to_string(golden.join("cursor.txt")).expect("a file");
        let mut page = list.page(&page_after(Some(cursor.clone()), 2)).await;
        if cursor.len() < ENCRYPTED_CURSOR_MIN {
            // A client could make such a cursor, and so search for a hidden value.
            assert_eq!(page.err().map(|fault| fault.code()), Some(FaultCode::InvalidMessage));
            let first = list.page(&page_after(None, 2)).await.expect("a page");
            page = list.page(&page_after(first.next, 2)).await;
        }
        let page = page.expect("a page");
        assert_eq!(ids(&page.items), [2, 6]);
        let is_continued = FOLDED_ORDERS.get() == 0;

        let open_in = async |tenant| node.ask(OpenOfAnn {}).tenant(tenant).await;
        assert_eq!(fault(open_in("south").await).code(), FaultCode::WrongState);
        node.tenants().assign_all("north").await.expect("assigned");
        assert_eq!(open_in("north").await, Ok(vec![4, 5]));
        assert_eq!(open_in("south").await, Ok(vec![6]));
        is_continued
    })
}

fn stored(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(name)
}

#[test]
fn data_of_an_earlier_release_gives_the_same_lists() {
    check(&stored("aggregate-indexes"));
    check(&stored("indexes-of-owners"));
}

/// A release may change the format, and build the indexes again. It then stores a further directory for this test.
#[test]
fn the_stored_files_are_continued_without_a_rebuild() {
    assert!(check(&stored("indexes-by-creation")));
    assert!(check(&stored("indexes-with-signatures")));
    assert!(check(&stored("indexes-with-encrypted-cursor")));
}

#[test]
fn files_of_this_build_are_continued_without_a_rebuild() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_INDEXES").map_or(dir.path().to_owned(), Into::into);
    write(&path);
    assert!(check(&path));
}
