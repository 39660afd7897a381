//! Releases that change an index. A change of its source is noticed even if the build id stays the same.

use std::cell::Cell;

use super::*;

release!(OneIndex {
    #[index]
    fn rank(&self) -> i64 {
        self.0.cents
    }
});

release!(TwoIndexes {
    #[index]
    fn customer(&self) -> &str {
        &self.0.customer
    }

    #[index]
    fn rank(&self) -> i64 {
        self.0.cents
    }
});

release!(OtherMethod {
    #[index]
    fn rank(&self) -> i64 {
        -self.0.cents
    }
});

/// Declares a release whose source differs from another one only in the order of the variants of `Size`.
macro_rules! sizes {
    ($module:ident: $first:ident, $second:ident) => {
        mod $module {
            use super::*;

            #[derive(catga::IndexKey)]
            enum Size {
                $first,
                $second,
            }

            release!(BySize {
                #[index]
                fn size(&self) -> Size {
                    if self.0.cents < 25 { Size::Small } else { Size::Large }
                }
            });

            pub(super) fn builder() -> Builder {
                commands().aggregate::<BySize>()
            }

            /// The ids of all orders, and those of the small ones.
            pub(super) async fn lists(node: &Node) -> (Vec<u32>, Vec<u32>) {
                let list = || node.states::<BySize>().by(BySize::SIZE);
                (listed!(list()), listed!(list().is(Size::Small)))
            }
        }
    };
}
sizes!(small_first: Small, Large);
sizes!(large_first: Large, Small);

thread_local! {
    /// Stands for a constant that differs between two executables.
    static LARGE_CENTS: Cell<i64> = const { Cell::new(35) };
}

release!(WithHelper {
    #[index]
    fn is_large(&self) -> bool {
        self.0.cents >= LARGE_CENTS.get()
    }
});

/// Starts the former release, and lets it save the indexes of four orders.
async fn start_former(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    let node = start(host, builder).await;
    place_four(&node).await;
    save_indexes(host, &node).await;
    node
}

#[test]
fn a_new_index_has_the_orders_of_former_releases_and_a_rollback_works() {
    run_one_build(async |host| {
        start_former(&host, commands().aggregate::<OneIndex>()).await;
        let node = start(&host, commands().aggregate::<TwoIndexes>()).await;
        let orders = node.states::<TwoIndexes>();
        assert_eq!(listed!(orders.by(TwoIndexes::CUSTOMER).is("ann")), [1, 3, 4]);
        assert_eq!(listed!(orders.by(TwoIndexes::RANK)), [4, 3, 2, 1]);
        assert_eq!(findings(&node), NO_FINDINGS);
        place(&node, 5, "bob", 25).await;
        save_indexes(&host, &node).await;

        let node = start(&host, commands().aggregate::<OneIndex>()).await;
        assert_eq!(listed!(node.states::<OneIndex>().by(OneIndex::RANK)), [4, 3, 5, 2, 1]);
    });
}

#[test]
fn a_changed_index_method_rebuilds_its_index() {
    run_one_build(async |host| {
        start_former(&host, commands().aggregate::<OneIndex>()).await;
        let node = start(&host, commands().aggregate::<OtherMethod>()).await;
        assert_eq!(listed!(node.states::<OtherMethod>().by(OtherMethod::RANK)), [1, 2, 3, 4]);
    });
}

#[test]
fn another_order_of_variants_rebuilds_the_index() {
    run_one_build(async |host| {
        let node = start_former(&host, small_first::builder()).await;
        assert_eq!(small_first::lists(&node).await, (vec![3, 4, 1, 2], vec![3, 4]));
        let node = start(&host, large_first::builder()).await;
        assert_eq!(large_first::lists(&node).await, (vec![1, 2, 3, 4], vec![3, 4]));
    });
}

async fn large_orders(node: &Node) -> Vec<u32> {
    listed!(node.states::<WithHelper>().by(WithHelper::IS_LARGE).is(true))
}

/// Saves the indexes of an executable for which only order 1 is large. For the next one, order 2 is large too.
async fn replace_executable(host: &Arc<VirtualHost>) {
    let node = start_former(host, commands().aggregate::<WithHelper>()).await;
    assert_eq!(large_orders(&node).await, [1]);
    node.shutdown().await;
    assert!(!index_files(host).is_empty());
    host.set_build_id(2);
    LARGE_CENTS.set(25);
}

async fn wait_until_refolded(host: &VirtualHost, node: &Node) {
    let former_files_are_gone = || index_files(host).is_empty();
    Wait::secs(120).until("the former files are gone", former_files_are_gone).await;
    assert_eq!(finding(node, "view-refolding"), None);
}

#[test]
fn another_executable_builds_the_indexes_again_and_removes_the_former_files() {
    run_one_build(async |host| {
        replace_executable(&host).await;
        let node = start(&host, commands().aggregate::<WithHelper>()).await;
        wait_until_refolded(&host, &node).await;
        assert_eq!(large_orders(&node).await, [1, 2]);

        save_indexes(&host, &node).await;
        FOLDED_ORDERS.set(0);
        let node = start(&host, commands().aggregate::<WithHelper>()).await;
        assert_eq!((large_orders(&node).await, FOLDED_ORDERS.get()), (vec![1, 2], 0));
    });
}

#[test]
fn the_former_indexes_answer_with_a_finding_until_the_disk_has_room_for_new_ones() {
    run_one_build(async |host| {
        replace_executable(&host).await;
        host.disk().set_capacity(host.disk().used_bytes() + (200 << 20));
        let node = start(&host, commands().aggregate::<WithHelper>()).await;
        place(&node, 5, "bob", 50).await;
        assert_eq!(large_orders(&node).await, [1, 5]);
        let message = finding(&node, "view-refolding").expect("the node says so");
        assert!(message.contains("256 MiB of free disk space"), "{message}");
        assert!(node.health().ready);

        // A save does not make the former indexes pass for those of this executable.
        save_indexes(&host, &node).await;
        let node = start(&host, commands().aggregate::<WithHelper>()).await;
        assert_eq!(large_orders(&node).await, [1, 5]);
        assert!(finding(&node, "view-refolding").is_some());

        host.disk().set_capacity(1 << 40);
        wait_until_refolded(&host, &node).await;
        assert_eq!(large_orders(&node).await, [1, 2, 5]);
    });
}
