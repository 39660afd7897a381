//! Each kind of value that an index may have, and each way to select entries.

use std::ops::Bound;

use catga::IndexKey;

use super::*;

#[derive(Id, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
struct CustomerId(String);

#[derive(IndexKey)]
struct Price {
    euros: i64,
    cents: u8,
}

release!(Derived {
    #[index]
    fn customer_id(&self) -> CustomerId {
        CustomerId(self.0.customer.clone())
    }

    #[index]
    fn price(&self) -> Price {
        Price { euros: self.0.cents / 100, cents: (self.0.cents % 100) as u8 }
    }

    #[index]
    fn words(&self) -> impl Iterator<Item = &str> {
        self.0.customer.split(' ')
    }

    #[index]
    fn tag_and_customer(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.tags.iter().map(|tag| (tag.as_str(), self.0.customer.as_str()))
    }
});

fn tags(names: &[&str]) -> Change {
    Change::Tags(names.iter().map(ToString::to_string).collect())
}

/// Places an order for each of the `customers`, with the ids from 1.
async fn place_for(node: &Node, customers: &[&str]) {
    for (id, customer) in (1..).zip(customers) {
        place(node, id, customer, 0).await;
    }
}

#[test]
fn an_entry_follows_a_value_that_changes_or_is_absent() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        let orders = node.states::<Order>();
        place_four(&node).await;
        assert_eq!(listed!(orders.by(Order::CUSTOMER).is("ann")), [1, 3, 4]);
        assert_eq!(open_of_ann(&node).await, [1, 4]);
        assert_eq!(listed!(orders.by(Order::CENTS)), [4, 3, 2, 1]);

        edit(&node, 3, Change::Status(Status::Open)).await;
        edit(&node, 4, Change::Cents(35)).await;
        assert_eq!(open_of_ann(&node).await, [1, 3, 4], "it returns to its former place");
        assert_eq!(listed!(orders.by(Order::CENTS)), [3, 2, 4, 1]);
        assert_eq!(listed!(orders.by(Order::CENTS).is(10)), NO_IDS);

        node.send(Archive(3)).await.expect("archived");
        node.send(Carry(1)).await.expect("begun again");
        assert_eq!(open_of_ann(&node).await, [4, 1], "a new beginning counts as a creation");
    });
}

#[test]
fn ranges_of_numbers_include_and_exclude_their_ends() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        for (id, cents) in (1..).zip([i64::MIN, -256, -1, 0, 255, 256, i64::MAX]) {
            place(&node, id, "ann", cents).await;
        }
        let by_cents = || node.states::<Order>().by(Order::CENTS);
        assert_eq!(listed!(by_cents()), [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(listed!(by_cents().range(..0)), [1, 2, 3]);
        assert_eq!(listed!(by_cents().range(..=0)), [1, 2, 3, 4]);
        assert_eq!(listed!(by_cents().range(-256..256)), [2, 3, 4, 5]);
        assert_eq!(listed!(by_cents().range(-255..=256).rev()), [6, 5, 4, 3]);
        assert_eq!(listed!(by_cents().range(255_u8..)), [5, 6, 7]);
        assert_eq!(
            listed!(by_cents().range((Bound::Excluded(-1), Bound::Unbounded))),
            [4, 5, 6, 7]
        );
        assert_eq!(listed!(by_cents().range((Bound::Included(256), Bound::Included(0)))), NO_IDS);
    });
}

#[test]
fn a_tuple_is_narrowed_part_by_part_and_an_enum_has_the_order_of_its_variants() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_four(&node).await;
        edit(&node, 4, Change::Status(Status::Shipped)).await;
        let list = || node.states::<Order>().by(Order::STATUS_AND_CENTS);
        assert_eq!(listed!(list()), [2, 1, 4, 3]);
        assert_eq!(listed!(list().is(Status::Open)), [2, 1]);
        assert_eq!(listed!(list().is(Status::Open).is(40)), [1]);
        assert_eq!(listed!(list().is(Status::Open).range(..40)), [2]);
        assert_eq!(listed!(list().range(..=Status::Shipped)), [2, 1, 4]);
        assert_eq!(listed!(list().range(Status::Shipped..).rev()), [3, 4]);
    });
}

#[test]
fn an_aggregate_is_listed_once_for_each_distinct_tag() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_four(&node).await;
        edit(&node, 1, tags(&["red", "gift", "red"])).await;
        edit(&node, 2, tags(&["red"])).await;
        let by_tag = || node.states::<Order>().by(Order::TAGS);
        assert_eq!(listed!(by_tag().is("red")), [1, 2]);
        assert_eq!(listed!(by_tag()), [1, 1, 2]);

        edit(&node, 1, tags(&["red"])).await;
        edit(&node, 2, tags(&[])).await;
        assert_eq!(listed!(by_tag()), [1]);
    });
}

#[test]
fn ids_structs_and_iterators_are_indexed() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<Derived>()).await;
        place(&node, 1, "ann lee", 205).await;
        place(&node, 2, "lee lee", 199).await;
        place(&node, 3, "bob", 201).await;
        for id in 1..=3 {
            edit(&node, id, tags(&["red", "gift"])).await;
        }
        let orders = node.states::<Derived>();
        assert_eq!(listed!(orders.by(Derived::CUSTOMER_ID).is(CustomerId::from("bob"))), [3]);
        assert_eq!(listed!(orders.by(Derived::PRICE)), [2, 3, 1]);
        assert_eq!(listed!(orders.by(Derived::PRICE).range(Price { euros: 2, cents: 2 }..)), [1]);
        assert_eq!(listed!(orders.by(Derived::WORDS).is("lee")), [1, 2]);
        assert_eq!(listed!(orders.by(Derived::TAG_AND_CUSTOMER).is("red")), [1, 3, 2]);
        assert_eq!(listed!(orders.by(Derived::TAG_AND_CUSTOMER).is("red").prefix("l")), [2]);
    });
}

#[test]
fn a_text_is_selected_by_its_whole_value_or_by_a_prefix() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_for(&node, &["anna", "ann", "Ann", "", "änne", "ann\0", "ano"]).await;
        let list = || node.states::<Order>().by(Order::CUSTOMER);
        assert_eq!(listed!(list().is("ann")), [2]);
        assert_eq!(listed!(list().is("")), [4]);
        assert_eq!(listed!(list().prefix("ann")), [2, 6, 1]);
        assert_eq!(listed!(list().prefix("ä")), [5]);
        assert_eq!(listed!(list().prefix("").rev()), [5, 7, 1, 6, 2, 3, 4]);
        assert_eq!(listed!(list().range("ann"..="ann")), [2]);
        assert_eq!(listed!(list().range("ann".."ano")), [2, 6, 1]);
    });
}

#[test]
fn long_texts_with_one_beginning_differ_and_a_long_bound_is_refused() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        place_four(&node).await;
        let kept = "a".repeat(256);
        let texts = [format!("{kept}{kept}1"), format!("{kept}{kept}2"), kept.clone()];
        for (id, text) in (1..).zip(&texts) {
            edit(&node, id, tags(&[text])).await;
        }
        let list = || node.states::<Order>().by(Order::TAGS);
        for (id, text) in (1..).zip(&texts) {
            assert_eq!(listed!(list().is(text)), [id]);
        }
        assert_eq!(list().prefix(&kept).count().await, Ok(3));
        assert_eq!(listed!(list().range(..=&kept)), [3]);
        for too_long in [list().prefix(&texts[0]), list().range(&texts[0]..)] {
            let refusal = too_long.count().await.expect_err("the index lacks the end of the text");
            assert_eq!(refusal.code(), FaultCode::InvalidMessage);
        }
    });
}

#[test]
fn first_take_and_skip_read_a_part_and_count_ignores_the_skip() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop()).await;
        let list = || node.states::<Order>().by(Order::CUSTOMER).is("ann");
        assert_eq!(list().first().await, Ok(None));
        place_for(&node, &["ann"; 5]).await;

        assert_eq!(list().first().await.expect("read").map(|order| order.id), Some(1));
        assert_eq!(list().rev().first().await.expect("read").map(|order| order.id), Some(5));
        assert_eq!(listed!(list().rev().rev()), [1, 2, 3, 4, 5]);
        assert_eq!(list().take(0).await, Ok(vec![]));
        assert_eq!(ids(&list().skip(1).take(2).await.expect("read")), [2, 3]);
        assert_eq!(ids(&list().rev().skip(3).take(9).await.expect("read")), [2, 1]);
        assert_eq!(list().skip(5).first().await, Ok(None));
        assert_eq!(list().skip(u64::MAX).first().await, Ok(None));
        assert_eq!(list().skip(3).count().await, Ok(5));
    });
}
