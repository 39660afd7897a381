//! Pages, their cursors and their limits.

use catga::Paged;

use super::*;

async fn newest_open(node: &Node, after: Option<String>) -> Paged<Order> {
    let list = node.states::<Order>().by(Order::OPEN_CUSTOMER).is("ann").rev();
    list.page(&page_after(after, 2)).await.expect("a page")
}

async fn place_six(node: &Node) {
    for id in 1..=6 {
        place(node, id, "ann", 0).await;
    }
}

#[test]
fn writes_between_pages_neither_repeat_nor_hide_an_order() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_six(&node).await;
        let first = newest_open(&node, None).await;
        assert_eq!(ids(&first.items), [6, 5]);

        // The order of the cursor leaves the list, and so does one of the next page.
        place(&node, 7, "ann", 0).await;
        cancel(&node, 5).await;
        cancel(&node, 3).await;
        let second = newest_open(&node, first.next).await;
        assert_eq!(ids(&second.items), [4, 2]);

        // The order of the cursor leaves the list, and returns.
        cancel(&node, 2).await;
        assert_eq!(open_of_ann(&node).await, [1, 4, 6, 7]);
        edit(&node, 2, Change::Status(Status::Open)).await;
        let last = newest_open(&node, second.next).await;
        assert_eq!((ids(&last.items), last.next), (vec![1], None));
    });
}

#[test]
fn a_skip_counts_once_and_a_full_last_page_has_no_cursor() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_six(&node).await;
        let list = node.states::<Order>().by(Order::CUSTOMER).skip(2);
        let first = list.page(&page_after(None, 2)).await.expect("a page");
        assert_eq!(ids(&first.items), [3, 4]);
        let last = list.page(&page_after(first.next, 2)).await.expect("a page");
        assert_eq!((ids(&last.items), last.next), (vec![5, 6], None));
    });
}

#[test]
fn a_cursor_belongs_to_its_prefix_its_range_and_its_direction() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_four(&node).await;
        let all = || node.states::<Order>().by(Order::CUSTOMER);
        let first = all().prefix("an").page(&page_after(None, 1)).await.expect("a page");
        let second = page_after(first.next, 9);
        assert_eq!(ids(&all().prefix("an").page(&second).await.expect("a page").items), [3, 4]);
        for refusal in [
            all().page(&second).await,
            all().prefix("a").page(&second).await,
            all().range("a".."c").page(&second).await,
            all().prefix("an").rev().page(&second).await,
        ] {
            assert_eq!(refusal.map_err(|fault| fault.code()), Err(FaultCode::InvalidMessage));
        }
    });
}

release!(ByTime {
    #[index]
    fn due(&self) -> Timestamp {
        Timestamp::from_millis(self.0.cents.unsigned_abs())
    }
});

#[test]
fn a_range_of_times_may_move_between_pages() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<ByTime>()).await;
        place_four(&node).await;
        let until = |millis| {
            node.states::<ByTime>().by(ByTime::DUE).range(..Timestamp::from_millis(millis))
        };
        let first = until(35).page(&page_after(None, 2)).await.expect("a page");
        let second = page_after(first.next, 9);
        assert_eq!(ids(&until(45).page(&second).await.expect("a page").items), [2, 1]);
        let refusal = until(15).page(&second).await.expect_err("it would hide order 4");
        assert_eq!(refusal.code(), FaultCode::InvalidMessage);
    });
}

#[test]
fn a_cursor_is_refused_if_a_range_of_times_has_gained_entries_before_it() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<ByTime>()).await;
        place_four(&node).await;
        let due = |from, to| {
            let range = Timestamp::from_millis(from)..Timestamp::from_millis(to);
            node.states::<ByTime>().by(ByTime::DUE).range(range)
        };

        let first = due(15, 45).page(&page_after(None, 1)).await.expect("a page");
        let second = page_after(first.next, 9);
        for from in [11, 15, 25] {
            assert_eq!(ids(&due(from, 45).page(&second).await.expect("a page").items), [2, 1]);
        }
        let refusal = due(10, 45).page(&second).await.expect_err("it would hide order 4");
        assert_eq!(refusal.code(), FaultCode::InvalidMessage);

        let first = due(0, 35).rev().page(&page_after(None, 1)).await.expect("a page");
        let second = page_after(first.next, 9);
        assert_eq!(ids(&due(0, 40).rev().page(&second).await.expect("a page").items), [3, 4]);
        let refusal = due(0, 41).rev().page(&second).await.expect_err("it would hide order 1");
        assert_eq!(refusal.code(), FaultCode::InvalidMessage);
    });
}

#[test]
fn a_range_until_now_is_paged_in_both_directions_while_orders_arrive() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<ByTime>()).await;
        let place_now = async |id| {
            place(&node, id, "ann", node.host().wall_ms() as i64).await;
            host.advance(Duration::from_secs(120)).await;
        };
        let until_now = || {
            let now = Timestamp::from_millis(node.host().wall_ms());
            node.states::<ByTime>().by(ByTime::DUE).range(..now)
        };
        place_now(1).await;
        place_now(2).await;
        let oldest = until_now().page(&page_after(None, 1)).await.expect("a page");
        let newest = until_now().rev().page(&page_after(None, 1)).await.expect("a page");

        place_now(3).await;
        let later = until_now().page(&page_after(oldest.next, 9)).await.expect("a page");
        assert_eq!(ids(&later.items), [2, 3]);
        let earlier = until_now().rev().page(&page_after(newest.next, 9)).await.expect("a page");
        assert_eq!(ids(&earlier.items), [1]);
    });
}

#[test]
fn a_cursor_works_on_each_node_and_after_a_rebuild() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let mut nodes = cluster.start_all(|_| shop()).await;
        let leader = leader(&nodes);
        place_six(&nodes[leader]).await;
        // The running nodes add the entry of order 5 a second time. A rebuild adds it once.
        for status in [Status::Cancelled, Status::Open] {
            test.advance(Duration::from_secs(1)).await;
            edit(&nodes[leader], 5, Change::Status(status)).await;
        }
        let first = newest_open(&nodes[leader], None).await;
        let text = first.next.expect("more pages");

        let rebuilt = (leader + 1) % 3;
        cluster.restart(&mut nodes, rebuilt, shop(), cluster.config(rebuilt)).await;
        test.advance(Duration::from_secs(1)).await;
        for node in &nodes {
            let second = newest_open(node, Some(text.clone())).await;
            assert_eq!(ids(&second.items), [4, 3], "{}", node.name());
            assert_eq!(newest_open(node, None).await.next.expect("more pages"), text);
        }
    });
}

#[test]
fn a_cursor_of_another_list_or_a_changed_one_is_refused() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_four(&node).await;
        let orders = node.states::<Order>();
        let of_ann = orders.by(Order::CUSTOMER).is("ann");
        let cursor = of_ann.page(&page_after(None, 1)).await.expect("a page").next;
        for refusal in [
            orders.by(Order::CUSTOMER).is("bob").page(&page_after(cursor.clone(), 9)).await,
            orders.by(Order::OPEN_CUSTOMER).is("ann").page(&page_after(cursor.clone(), 9)).await,
            of_ann.page(&page_after(Some("00".to_owned()), 9)).await,
            of_ann.page(&page_after(Some("ff".repeat(40)), 9)).await,
        ] {
            assert_eq!(refusal.map_err(|fault| fault.code()), Err(FaultCode::InvalidMessage));
        }

        let text = cursor.expect("more pages");
        for length in (2..text.len()).step_by(2) {
            for (end, list) in [("", of_ann.clone()), ("ffff", of_ann.clone().rev())] {
                let changed = format!("{}{end}", &text[..length]);
                let refusal = list.page(&page_after(Some(changed), 9)).await.err();
                assert_eq!(refusal.map(|fault| fault.code()), Some(FaultCode::InvalidMessage));
            }
        }
    });
}

#[test]
fn a_page_has_one_to_a_thousand_orders_and_take_has_no_limit() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        // Each tag is an entry.
        for id in 0..35 {
            place(&node, id, "ann", 0).await;
            edit(&node, id, Change::Tags((0..30).map(|tag| format!("{tag}")).collect())).await;
        }
        let list = node.states::<Order>().by(Order::TAGS);
        assert_eq!(list.page(&page_after(None, 0)).await.expect("a page").items.len(), 1);

        let first = list.page(&page_after(None, 5000)).await.expect("a page");
        let last = list.page(&page_after(first.next, 5000)).await.expect("a page");
        assert_eq!((first.items.len(), last.items.len(), last.next), (1000, 50, None));
        assert_eq!(list.take(5000).await.expect("a list").len(), 1050);
    });
}

release!(Dearest {
    #[index]
    fn cents(&self) -> std::cmp::Reverse<i64> {
        std::cmp::Reverse(self.0.cents)
    }
});

release!(ByCents {
    #[index]
    fn cents(&self) -> i64 {
        self.0.cents
    }
});

release!(ByDoubledCents {
    #[index]
    fn cents(&self) -> i64 {
        2 * self.0.cents
    }
});

#[test]
fn reversed_values_keep_equal_ones_in_the_order_of_their_creation() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<Dearest>()).await;
        for (id, cents) in [(1, 5), (2, 700), (3, -1), (4, 700)] {
            place(&node, id, "ann", cents).await;
        }
        assert_eq!(listed!(node.states::<Dearest>().by(Dearest::CENTS)), [2, 4, 1, 3]);
    });
}

#[test]
fn a_cursor_is_refused_after_a_change_of_the_index_method() {
    run_one_build(async |host| {
        let node = start(&host, commands().aggregate::<ByCents>()).await;
        place_four(&node).await;
        let first = node.states::<ByCents>().by(ByCents::CENTS).page(&page_after(None, 1)).await;
        let second = page_after(first.expect("a page").next, 1);
        node.shutdown().await;

        let node = start(&host, commands().aggregate::<ByDoubledCents>()).await;
        let list = node.states::<ByDoubledCents>().by(ByDoubledCents::CENTS);
        let refusal = list.page(&second).await.map(drop).expect_err("the values have changed");
        assert_eq!(refusal.code(), FaultCode::InvalidMessage);
    });
}

#[test]
fn a_cursor_shows_neither_a_value_nor_the_size_of_a_number() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<ByCents>()).await;
        for (id, cents) in [(1, 5), (2, 0x12_3456_789a), (3, i64::MAX)] {
            place(&node, id, "ann", cents).await;
        }
        let list = node.states::<ByCents>().by(ByCents::CENTS);
        let small = list.page(&page_after(None, 1)).await.expect("a page").next.expect("more");
        let large = list.page(&page_after(None, 2)).await.expect("a page").next.expect("more");
        assert!(!large.contains("123456789a"), "{large}");
        assert_eq!(small.len(), large.len());
    });
}
