//! The work and the disk space that folding takes.

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};

use super::*;

/// Two such states fill the memory of the indexes.
const LARGE_BYTES: usize = 2 * SAVED_BYTES;

thread_local! {
    /// How many states were indexed, each of which is also written.
    static INDEXED_STATES: Cell<u32> = const { Cell::new(0) };
}

/// It has no `Debug`, which takes long for large states.
#[derive(Clone, Serialize, Deserialize)]
struct Document {
    cents: i64,
    text: String,
}

#[aggregate(name = "order")]
impl Document {
    fn placed(event: &Placed) -> Self {
        Self { cents: event.cents, text: String::new() }
    }

    fn changed(&mut self, event: &Changed) {
        match event.change {
            Change::Cents(cents) => self.cents += cents,
            Change::Padding(bytes) => self.text = "x".repeat(bytes),
            _ => {}
        }
    }

    #[index]
    fn cents(&self) -> i64 {
        INDEXED_STATES.set(INDEXED_STATES.get() + 1);
        self.cents
    }
}

/// Makes these changes to each of the orders 1 to 5.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.edit-five")]
struct EditFive(Vec<Change>);

struct Editor;

#[service]
impl Editor {
    async fn edit_five(&self, cmd: EditFive, tx: &mut Tx) -> Answer<()> {
        for id in 1..=5 {
            for change in &cmd.0 {
                tx.append(Changed { id, change: change.clone() });
            }
        }
        Ok(())
    }
}

fn without_index() -> Builder {
    commands().service(|_| Editor)
}

fn documents() -> Builder {
    without_index().aggregate::<Document>()
}

async fn change_five(node: &Node, change: Change) {
    node.send(EditFive(vec![change])).await.expect("edited");
}

async fn place_five(node: &Node) {
    for id in 1..=5 {
        place(node, id, "ann", 0).await;
    }
}

async fn count_with(node: &Node, cents: i64) -> Result<u64, FaultCode> {
    let count = node.states::<Document>().by(Document::CENTS).is(cents).count().await;
    count.map_err(|fault| fault.code())
}

#[test]
fn a_build_writes_each_large_state_once() {
    run(1, async |host| {
        let former = start(&host, without_index()).await;
        place_five(&former).await;
        change_five(&former, Change::Padding(LARGE_BYTES)).await;
        for _ in 0..20 {
            change_five(&former, Change::Cents(1)).await;
        }

        INDEXED_STATES.set(0);
        let node = start(&host, documents()).await;
        assert_eq!(count_with(&node, 20).await, Ok(5));
        assert_eq!(INDEXED_STATES.get(), 5);
    });
}

#[test]
fn a_start_continues_a_batch_of_which_only_some_states_were_saved() {
    run_one_build(async |host| {
        let node = start(&host, documents()).await;
        place_five(&node).await;
        assert_eq!(count_with(&node, 0).await, Ok(5));
        host.disk().set_sync_time(Duration::from_millis(5)..=Duration::from_millis(5));
        let changes = vec![Change::Padding(LARGE_BYTES), Change::Cents(1)];
        node.send(EditFive(changes)).await.expect("edited");
        // The third state has to wait for a save.
        INDEXED_STATES.set(0);
        Wait::secs(5).every_ms(1).until("a part is saved", || INDEXED_STATES.get() >= 3).await;

        INDEXED_STATES.set(0);
        let node = start(&host, documents()).await;
        assert_eq!(count_with(&node, 1).await, Ok(5));
        assert_eq!(node.states::<Document>().by(Document::CENTS).count().await, Ok(5));
        assert!((1..5).contains(&INDEXED_STATES.get()), "{}", INDEXED_STATES.get());
        assert_eq!(findings(&node), NO_FINDINGS);
    });
}

#[test]
fn a_build_that_does_not_fit_gives_its_space_back_and_waits_for_more() {
    run_one_build(async |host| {
        let former = start(&host, without_index()).await;
        place_five(&former).await;
        change_five(&former, Change::Padding(LARGE_BYTES)).await;
        former.shutdown().await;

        host.disk().set_capacity(host.disk().used_bytes() + (80 << 20));
        let node = start(&host, documents()).await;
        let message = finding(&node, "node-behind").expect("it is not ready");
        assert!(message.contains("MiB of free disk space"), "{message}");
        assert_eq!(index_files(&host), [] as [PathBuf; 0]);
        place(&node, 6, "ann", 0).await;
        INDEXED_STATES.set(0);
        host.advance(Duration::from_secs(60)).await;
        assert_eq!(INDEXED_STATES.get(), 0, "it does not try again in vain");

        host.disk().set_capacity(1 << 40);
        Wait::secs(60).until("it is ready", || node.health().ready).await;
        assert_eq!(count_with(&node, 0).await, Ok(6));

        // Indexes that have caught up are not given up.
        host.advance(Duration::from_secs(1)).await;
        host.disk().set_capacity(host.disk().used_bytes() + (60 << 20));
        change_five(&node, Change::Cents(1)).await;
        let node = start(&host, documents()).await;
        assert_eq!(count_with(&node, 1).await, Ok(5));
    });
}

#[test]
fn a_node_whose_lists_fail_for_a_lag_warns_and_stays_ready() {
    run(1, async |host| {
        let node = start(&host, documents()).await;
        place_five(&node).await;
        change_five(&node, Change::Padding(LARGE_BYTES)).await;
        host.disk().set_sync_time(Duration::from_secs(4)..=Duration::from_secs(4));
        host.advance(Duration::from_secs(2)).await;
        assert_eq!(finding(&node, "table-slow"), None, "no list has failed");

        assert_eq!(count_with(&node, 0).await, Err(FaultCode::PositionNotReached));
        let message = finding(&node, "table-slow").expect("it says why");
        assert!(message.contains("the indexes of `order`"), "{message}");
        assert!(node.health().ready);

        host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
        Wait::secs(60).until("it has caught up", || finding(&node, "table-slow").is_none()).await;
        assert_eq!(count_with(&node, 0).await, Ok(5));
    });
}

#[test]
fn indexes_that_lag_slow_commands_unless_the_limit_is_off() {
    for table_lag in [8, 0] {
        run(1, async move |host| {
            let mut limits = catga::Limits::default();
            limits.table_lag = table_lag;
            let node = start(&host, documents().limits(limits)).await;
            place_five(&node).await;
            assert_eq!(count_with(&node, 0).await, Ok(5));
            // The fold of these states waits for a save, and the log does not.
            host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
            refuse_saves(&host);
            change_five(&node, Change::Padding(LARGE_BYTES)).await;
            host.advance(Duration::from_millis(200)).await;

            let began = host.now();
            for id in 10..20 {
                place(&node, id, "ann", 0).await;
            }
            let took = host.now().saturating_sub(began);
            assert_eq!(took >= Duration::from_millis(300), table_lag > 0, "{took:?}");
        });
    }
}

#[test]
fn a_steady_load_is_folded_in_bulk_until_a_list_is_read() {
    run(1, async |host| {
        let node = start_in_memory(&host, documents()).await;
        let batches_in_1500_ms = async |first_id: u32| {
            let mut folded = BTreeSet::new();
            for id in first_id..first_id + 150 {
                place(&node, id, "ann", 0).await;
                host.advance(Duration::from_millis(10)).await;
                folded.insert(node.projections()[0].position.offset);
            }
            folded.len() - 1
        };
        assert!((1..=2).contains(&batches_in_1500_ms(0).await));

        let asked = host.now();
        assert_eq!(count_with(&node, 0).await, Ok(150));
        assert!(host.now() < asked + Duration::from_millis(10));
        assert!(batches_in_1500_ms(150).await >= 20);
    });
}

#[derive(Clone, Serialize, Deserialize)]
struct Unstored {
    text: String,
    #[serde(skip)]
    changes: u64,
}

#[aggregate(name = "order")]
impl Unstored {
    fn placed(_event: &Placed) -> Self {
        FOLDED_ORDERS.set(FOLDED_ORDERS.get() + 1);
        Self { text: String::new(), changes: 0 }
    }

    fn changed(&mut self, event: &Changed) {
        if let Change::Padding(bytes) = event.change {
            self.text = "x".repeat(bytes);
        }
        self.changes += 1;
    }

    #[index]
    fn changes(&self) -> u64 {
        self.changes
    }
}

#[test]
fn a_long_stream_whose_state_is_not_stored_is_not_folded_again() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<Unstored>()).await;
        let list = node.states::<Unstored>().by(Unstored::CHANGES);
        let changes = async || list.first().await.expect("a list").expect("one").changes;
        place(&node, 1, "ann", 0).await;
        node.send(Edit(1, vec![Change::Cents(1); 50])).await.expect("edited");
        assert_eq!(changes().await, 50);

        for expected in 51..55 {
            edit(&node, 1, Change::Cents(1)).await;
            FOLDED_ORDERS.set(0);
            assert_eq!((changes().await, FOLDED_ORDERS.get()), (expected, 0));
        }
    });
}

#[test]
fn states_that_are_not_stored_count_for_the_size_of_a_page() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<Unstored>()).await;
        for id in 1..=3 {
            place(&node, id, "ann", 0).await;
            edit(&node, id, Change::Padding(LARGE_BYTES)).await;
        }
        let list = node.states::<Unstored>().by(Unstored::CHANGES);
        let page = list.page(&page_after(None, 9)).await.expect("a page");
        assert_eq!((page.items.len(), page.next.is_some()), (2, true));
    });
}

/// Declares a release whose state has a map, and these further fields.
macro_rules! with_map {
    ($module:ident { $($fields:tt)* }) => {
        mod $module {
            use super::*;

            #[derive(Clone, Default, Serialize, Deserialize)]
            struct Basket {
                items: HashMap<i64, i64>,
                text: String,
                $($fields)*
            }

            #[aggregate(name = "order")]
            impl Basket {
                fn placed(&mut self, event: &Placed) {
                    FOLDED_ORDERS.set(FOLDED_ORDERS.get() + 1);
                    self.items = (0..event.cents).map(|item| (item, item)).collect();
                }

                fn changed(&mut self, _event: &Changed) {
                    self.text = "x".repeat(SAVED_BYTES);
                }

                #[index]
                fn items(&self) -> u64 {
                    self.items.len() as u64
                }
            }

            pub(super) fn builder() -> Builder {
                commands().aggregate::<Basket>()
            }

            /// How many streams a list of the order with 40 items folds.
            pub(super) async fn folds_of_list(node: &Node) -> u32 {
                FOLDED_ORDERS.set(0);
                let found = node.states::<Basket>().by(Basket::ITEMS).is(40_u64).first().await;
                assert_eq!(found.expect("a list").map(|basket| basket.items.len()), Some(40));
                FOLDED_ORDERS.get()
            }
        }
    };
}
with_map!(same_fields {});
with_map!(further_field {
    #[serde(default)]
    note: String
});

#[test]
fn a_new_executable_reads_stored_maps_unless_the_state_has_other_fields() {
    run_one_build(async |host| {
        let node = start(&host, same_fields::builder()).await;
        place_four(&node).await;
        Wait::secs(5).until("it is saved", || saved_offset(&node).is_some()).await;
        node.shutdown().await;

        // Without space, the new executable keeps to the former indexes.
        host.disk().set_capacity(host.disk().used_bytes() + (200 << 20));
        host.set_build_id(2);
        let node = start(&host, same_fields::builder()).await;
        assert_eq!(same_fields::folds_of_list(&node).await, 0);
        assert!(finding(&node, "view-refolding").is_some());
        let node = start(&host, further_field::builder()).await;
        assert_eq!(further_field::folds_of_list(&node).await, 1);
    });
}

#[test]
fn a_start_removes_the_files_of_indexes_that_the_program_has_dropped() {
    run_one_build(async |host| {
        let node = start(&host, shop()).await;
        place_four(&node).await;
        save_indexes(&host, &node).await;
        start(&host, commands()).await;
        assert_eq!(index_files(&host), [] as [PathBuf; 0]);
        assert_eq!(open_of_ann(&start(&host, shop()).await).await, [1, 4]);
    });
}
