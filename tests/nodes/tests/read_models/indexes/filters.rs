//! The limits, sums and cursors of lists with filters. [`selections`](super::selections) checks what they select.

use std::cmp::Reverse;

use catga::{AnyOf, Timestamp, Words};

use super::*;

release!(Filtered {
    #[index]
    fn customer(&self) -> &str {
        &self.0.customer
    }

    #[index]
    fn spending(&self) -> (&str, i64) {
        (&self.0.customer, self.0.cents)
    }

    #[index]
    fn is_even(&self) -> bool {
        self.0.id.is_multiple_of(2)
    }

    /// The cents stand for a time in seconds, if they are positive.
    #[index]
    fn due(&self) -> Option<Timestamp> {
        (self.0.cents > 0).then(|| Timestamp::from_millis(self.0.cents.unsigned_abs().saturating_mul(1000).min(1 << 42)))
    }

    #[index]
    fn customer_and_due(&self) -> (&str, Option<Timestamp>) {
        (&self.0.customer, self.due())
    }

    #[index]
    fn latest_due(&self) -> Option<Reverse<Timestamp>> {
        self.due().map(Reverse)
    }

    #[index]
    fn text(&self) -> Words {
        Words::of(&self.0.customer)
    }
});

/// Starts a node whose orders have these customers and cents, and the ids from 1.
async fn start_with(host: &Arc<VirtualHost>, orders: &[(&str, i64)]) -> Node {
    let node = start_in_memory(host, commands().aggregate::<Filtered>()).await;
    for (id, (customer, cents)) in (1..).zip(orders) {
        place(&node, id, customer, *cents).await;
    }
    node
}

fn code<T>(result: Result<T, Fault>) -> Option<FaultCode> {
    result.err().map(|fault| fault.code())
}

#[test]
fn an_absent_filter_keeps_all_and_an_empty_one_nothing() {
    run(1, async |host| {
        let node = start_with(&host, &[("Ann Lée", 1), ("Bob Lee", 2)]).await;
        let all = || node.states::<Filtered>().all();
        assert_eq!(listed!(all().filter(Filtered::CUSTOMER, None::<&str>)), [1, 2]);
        assert_eq!(listed!(all().filter(Filtered::CUSTOMER, AnyOf([""; 0]))), NO_IDS);
        assert_eq!(listed!(all().search(Filtered::TEXT, " ")), [1, 2]);
        assert_eq!(listed!(all().search(Filtered::TEXT, "?")), NO_IDS);
        assert_eq!(listed!(all().search(Filtered::TEXT, "lee").rev()), [2, 1]);
        assert_eq!(listed!(all().search(Filtered::TEXT, "LEE, ann")), [1]);
        let chinese: String = ('一'..).take(128).collect();
        assert_eq!(listed!(all().search(Filtered::TEXT, &chinese)), NO_IDS);

        let numbers = |count: u32| (0..count).map(|number| number.to_string());
        let words = numbers(257).collect::<Vec<_>>().join(" ");
        for list in [
            all().search(Filtered::TEXT, &words),
            all().filter(Filtered::CUSTOMER, AnyOf(numbers(10_001))),
            all().filter(Filtered::CUSTOMER, "a".repeat(257)..),
        ] {
            assert_eq!(code(list.count().await), Some(FaultCode::InvalidMessage));
        }
    });
}

#[test]
fn an_optional_part_is_selected_as_absent_or_by_its_value() {
    run(1, async |host| {
        let node = start_with(&host, &[("ann", 9), ("ann", 0), ("ann", 5), ("bob", 0)]).await;
        let of_ann = || node.states::<Filtered>().by(Filtered::CUSTOMER_AND_DUE).is("ann");
        assert_eq!(listed!(of_ann()), [2, 3, 1]);
        assert_eq!(listed!(of_ann().is_none()), [2]);
        assert_eq!(listed!(of_ann().is_some()), [3, 1]);
        assert_eq!(listed!(of_ann().is_some().range(..Timestamp::from_millis(6000))), [3]);
    });
}

#[test]
fn a_sum_is_exact_or_fails() {
    run(1, async |host| {
        let orders = [("ann", i64::MAX), ("ann", 300), ("bob", 1), ("ann", -1000)];
        let node = start_with(&host, &orders).await;
        let of_ann = node.states::<Filtered>().by(Filtered::SPENDING).is("ann");
        assert_eq!(of_ann.sum_values::<i64>().await, Ok(i64::MAX - 700));
        assert_eq!(of_ann.sum(|order| order.0.cents).await, Ok(i64::MAX - 700));
        let even = of_ann.clone().filter(Filtered::IS_EVEN, true);
        assert_eq!(even.sum_values::<i16>().await, Ok(-700));
        assert_eq!(code(even.sum_values::<u64>().await), Some(FaultCode::AnswerTooLarge));

        place(&node, 5, "ann", 701).await;
        assert_eq!(code(of_ann.sum(|order| order.0.cents).await), Some(FaultCode::AnswerTooLarge));
        assert_eq!(of_ann.sum(|order| i128::from(order.0.cents)).await, Ok(1 << 63));
        assert_eq!(code(of_ann.sum(|_| i128::MAX).await), Some(FaultCode::AnswerTooLarge));
    });
}

#[test]
fn a_read_that_examines_too_much_ends_its_page_or_is_refused() {
    run(1, async |host| {
        // Only the last order is both even and of Ann.
        let mut orders = [("ann", 1), ("bob", 1)].repeat(20);
        orders.extend([("bob", 1), ("ann", 1)]);
        let node = start_with(&host, &orders).await;
        let states = node.states::<Filtered>();
        let list = states.all().filter(Filtered::CUSTOMER, "ann").filter(Filtered::IS_EVEN, true);
        assert_eq!(listed!(list.clone()), [42]);

        let list = list.examine_at_most(8);
        let refusal = list.first().await.expect_err("it is refused");
        assert!(refusal.message().contains("`.examine_at_most(…)`"), "{refusal}");
        assert_eq!(code(list.count().await), Some(FaultCode::AnswerTooLarge));
        let mut page = list.page(&page_after(None, 5)).await.expect("a page");
        assert!(page.items.is_empty());
        while page.items.is_empty() {
            page = list.page(&page_after(Some(page.next.expect("more")), 5)).await.expect("a page");
        }
        assert_eq!((ids(&page.items), page.next), (vec![42], None));

        // Here a cursor would tell the length of a value that the filters hide.
        let by_due = states.by(Filtered::DUE).filter(Filtered::CUSTOMER, "ann");
        let by_due = by_due.filter(Filtered::IS_EVEN, true).examine_at_most(8);
        assert_eq!(code(by_due.page(&page_after(None, 5)).await), Some(FaultCode::AnswerTooLarge));
    });
}

#[test]
fn a_small_filter_examines_few_entries_in_any_order() {
    run(1, async |host| {
        let mut orders = vec![("bob", 5); 60];
        orders.extend([("ann", 8), ("ann", 7)]);
        let node = start_with(&host, &orders).await;
        let states = node.states::<Filtered>();
        let by_due = states.by(Filtered::DUE).filter(Filtered::CUSTOMER, "ann");
        assert_eq!(listed!(by_due.examine_at_most(4)), [62, 61]);
        let even = states.all().filter(Filtered::IS_EVEN, true).examine_at_most(4);
        assert_eq!(listed!(even.clone().filter(Filtered::CUSTOMER, "ann")), [62]);
        assert_eq!(listed!(even.filter(Filtered::DUE, Timestamp::from_millis(6000)..)), [62]);
    });
}

#[test]
fn a_filter_whose_matches_lie_beyond_the_limit_of_a_walk_is_gathered() {
    run(1, async |host| {
        let mut orders = vec![("ann", 1); 14];
        orders.push(("ann", 2));
        orders.extend([("bob", 3); 45]);
        let node = start_with(&host, &orders).await;
        let states = node.states::<Filtered>();
        let list = states.by(Filtered::DUE).filter(Filtered::CUSTOMER, "ann").rev();
        let page = list.examine_at_most(40).page(&page_after(None, 1)).await.expect("a page");
        assert_eq!(ids(&page.items), [15]);
    });
}

#[test]
fn a_cursor_belongs_to_its_filters_whose_times_may_follow_the_clock() {
    run(1, async |host| {
        let node = start_with(&host, &[("ann", 9000), ("ann", 9001), ("bob", 9002)]).await;
        let list = |customers: &[&str], since_secs: u64| {
            let list = node.states::<Filtered>().all().filter(Filtered::CUSTOMER, AnyOf(customers));
            list.filter(Filtered::DUE, Timestamp::from_millis(since_secs * 1000)..)
        };
        let first = list(&["ann", "bob"], 1000).page(&page_after(None, 1)).await.expect("a page");
        let second = page_after(first.next, 1);
        host.sleep(Duration::from_secs(600)).await;

        for same in [list(&["bob", "ann"], 1000), list(&["ann", "bob"], 1600)] {
            assert_eq!(ids(&same.page(&second).await.expect("a page").items), [2]);
        }
        let cursor = second.after.clone().expect("more pages");
        for length in 1..cursor.len() {
            let cut = page_after(Some(cursor[..length].to_owned()), 1);
            let refused = list(&["ann", "bob"], 1000).page(&cut).await;
            assert_eq!(code(refused), Some(FaultCode::InvalidMessage), "{length}");
        }
        let unfiltered = node.states::<Filtered>().all();
        for other in [list(&["ann"], 1000), list(&["ann", "bob"], 2000), unfiltered] {
            assert_eq!(code(other.page(&second).await), Some(FaultCode::InvalidMessage));
        }
    });
}

#[test]
fn a_filter_by_reversed_times_may_follow_the_clock() {
    run(1, async |host| {
        let node = start_with(&host, &[("ann", 1), ("ann", 2)]).await;
        let list = |until_secs: u64| {
            let until = Reverse(Timestamp::from_millis(until_secs * 1000));
            node.states::<Filtered>().all().filter(Filtered::LATEST_DUE, until..)
        };
        let first = list(1000).page(&page_after(None, 1)).await.expect("a page");
        let second = page_after(first.next, 1);
        host.sleep(Duration::from_secs(600)).await;
        assert_eq!(ids(&list(1600).page(&second).await.expect("a page").items), [2]);
        assert_eq!(code(list(2000).page(&second).await), Some(FaultCode::InvalidMessage));
    });
}

#[test]
fn the_way_back_has_what_was_added_and_survives_what_was_removed() {
    run(1, async |host| {
        let node = start_with(&host, &[("ann", 1), ("ann", 3), ("ann", 5), ("ann", 7)]).await;
        let list = node.states::<Filtered>().by(Filtered::SPENDING).is("ann");
        let read = async |after| list.two_way_page(&page_after(after, 2)).await.expect("a page");
        let second = read(read(None).await.next).await;
        assert_eq!(ids(&second.items), [3, 4]);

        node.send(Archive(2)).await.expect("archived");
        place(&node, 5, "ann", 2).await;
        place(&node, 6, "ann", 0).await;
        let back = read(second.previous).await;
        assert_eq!(ids(&back.items), [1, 5]);
        let first = read(back.previous).await;
        assert_eq!((ids(&first.items), first.previous), (vec![6], None));

        let numbered = list.clone().skip(3).two_way_page(&page_after(None, 2)).await;
        assert_eq!(ids(&read(numbered.expect("a page").previous).await.items), [1, 5]);
    });
}
