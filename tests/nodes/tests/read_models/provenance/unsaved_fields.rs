//! Fields that a checkpoint lacks.

use catga::__private::Loss;

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Purses(BTreeMap<u32, Vec<Indexed>>);

#[derive(Default, Serialize, Deserialize)]
struct Indexed {
    name: String,
    #[serde(skip)]
    coins: u32,
}

#[projection(name = "purses")]
impl Purses {
    fn filled(&mut self, event: &Filled) {
        self.0.insert(event.purse, vec![Indexed { coins: 1, ..Indexed::default() }]);
    }
}

#[test]
fn a_field_that_a_checkpoint_lacks_is_found_unless_it_is_omitted_for_its_value() {
    use catga::__private::Checkpointed;
    use catga::MessagePack;

    macro_rules! rows {
        ($($item:item)*) => {$(#[derive(PartialEq, Serialize, Deserialize)] $item)*};
    }
    rows! {
        struct Plain { id: u64 }
        struct Wider { id: u64, cost: Option<u64> }
        struct Hidden { id: u64, #[serde(skip_serializing)] cost: Option<u64> }
        struct Sparse { id: u64, #[serde(skip_serializing_if = "Option::is_none")] cost: Option<u64> }
        struct Aliased { #[serde(alias = "key")] id: u64 }
        struct Both { #[serde(alias = "key")] id: u64, #[serde(skip)] cost: u64 }
    }
    let bytes = vec![Plain { id: 7 }].save_as::<MessagePack>().expect("encoded");
    macro_rules! lacking {
        ($($row:ty),*) => { [$(Vec::<$row>::loss_as::<MessagePack>(&bytes)),*] };
    }
    let fields = ["Wider", "Hidden", "Both"].map(|name| Some(Loss::Field(name)));
    assert_eq!(lacking!(Wider, Hidden, Both), fields);
    assert_eq!(lacking!(Plain, Sparse, Aliased), [None, Some(Loss::Unknown), None]);
}

#[test]
fn a_checkpoint_that_lacks_a_skipped_field_is_rebuilt() {
    run(1, async |host| {
        let coins =
            |purses: &Purses| purses.0.values().flatten().map(|it| u64::from(it.coins)).sum();
        release(&host, &[Create, Fill(1)], coins).await;
        assert_eq!(release(&host, &[], coins).await, (1, vec![]));
    });
}

#[test]
fn types_that_are_only_larger_than_their_stored_values_lack_no_field() {
    use catga::__private::Checkpointed;
    use catga::MessagePack;
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind", content = "value")]
    enum Adjacent {
        Unit,
        Newtype(u64),
        Struct { id: u8 },
    }
    #[derive(Serialize, Deserialize)]
    struct Boxed(Box<u32>);
    fn lacking<T: Checkpointed>(state: &T) -> Option<Loss> {
        T::loss_as::<MessagePack>(&state.save_as::<MessagePack>().expect("encoded"))
    }
    let variants = [Adjacent::Unit, Adjacent::Newtype(1), Adjacent::Struct { id: 1 }];
    assert_eq!(variants.each_ref().map(lacking), [Some(Loss::Unknown); 3]);
    assert_eq!(lacking(&Boxed(Box::new(1))), Some(Loss::Unknown));
}

#[test]
fn a_value_that_is_converted_only_when_it_is_written_is_found() {
    use catga::__private::Checkpointed;
    use catga::MessagePack;
    fn rounded<S: serde::Serializer>(value: &f64, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_f64(value.round())
    }
    fn sorted<S: serde::Serializer>(values: &[u32], out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(std::collections::BTreeSet::from_iter(values))
    }
    macro_rules! rows {
        ($($item:item)*) => {$(#[derive(Default, Serialize, Deserialize)] $item)*};
    }
    rows! {
        struct Rounded { ids: Vec<u32>, #[serde(serialize_with = "rounded")] fees: f64 }
        struct Sorted { #[serde(serialize_with = "sorted")] ids: Vec<u32> }
        struct Text { #[serde(with = "catga::text")] cents: u128 }
        struct Absent { #[serde(serialize_with = "serde::Serialize::serialize")] ids: Option<Vec<u32>> }
        struct Both { #[serde(serialize_with = "sorted")] ids: Vec<u32>, #[serde(with = "catga::text")] cents: u128 }
        struct Flat { #[serde(flatten)] text: Text }
    }
    fn is_lacking<T: Checkpointed + Default>() -> bool {
        let bytes = T::default().save_as::<MessagePack>().expect("encoded");
        T::loss_as::<MessagePack>(&bytes) == Some(Loss::Conversion)
    }
    assert!(is_lacking::<Rounded>() && is_lacking::<(Text, Rounded)>());
    assert!(
        is_lacking::<(Flat, Rounded)>()
            && !is_lacking::<(Flat, Text, Absent)>()
            && !is_lacking::<Both>()
    );
    assert_eq!([is_lacking::<Sorted>(), is_lacking::<Text>(), is_lacking::<Flat>()], [false; 3]);
}

/// Only `Debug` reveals its skipped field.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Shown(Vec<Coin>);

impl Shown {
    fn worth(&self) -> u64 {
        self.0.iter().map(|Coin::Gold { worth }| worth).sum()
    }
}

#[projection(name = "hiding")]
impl Shown {
    fn filled(&mut self, _event: &Filled) {
        self.0.push(Coin::Gold { worth: 5 });
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Coin {
    Gold {
        #[serde(skip)]
        worth: u64,
    },
}

#[test]
fn a_checkpoint_that_is_restored_with_another_debug_output_is_rebuilt() {
    run(1, async |host| {
        release(&host, &[Create, Fill(2)], Shown::worth).await;
        assert_eq!(release(&host, &[], Shown::worth).await, (10, vec![]));
    });
}

#[test]
fn the_events_of_a_state_without_a_checkpoint_are_not_forgotten() {
    run(1, async |host| {
        release(&host, &[Create, Fill(2), BeginAgain, Fill(1)], Shown::worth).await;
        assert_eq!(release(&host, &[], Shown::worth).await, (15, vec![]));
    });
}

/// It has no `Debug`, and its flag fits into its padding.
#[derive(Default, Serialize, Deserialize)]
struct Padded {
    coins: u64,
    purse: u32,
    #[serde(skip)]
    is_filled: bool,
}

#[projection(name = "padded")]
impl Padded {
    fn filled(&mut self, _event: &Filled) {
        self.is_filled = true;
    }
}

#[test]
fn a_state_that_cannot_be_checked_has_no_checkpoint_and_asks_for_debug() {
    run(1, async |host| {
        let builder = Catga::builder().host(host.clone()).data_dir("/data").service(|n| {
            n.projection::<Padded>();
            Ledger::default()
        });
        let node = builder.start().await.expect("it starts");
        change(&node, 1, &[Create, Fill(2), BeginAgain]).await.expect("changed");
        host.sleep(2 * MINUTE).await;
        let reasons = node.health().degraded.concat();
        assert!(reasons.contains("add `#[derive(Debug)]`"), "{reasons}");
        node.shutdown().await;
        host.power_cut().await;
        assert_eq!(release::<Padded>(&host, &[], |it| it.is_filled.into()).await, (1, vec![]));
    });
}

#[aggregate(name = "hiding", snapshots)]
impl Shown {}

#[test]
fn an_aggregate_that_is_restored_with_another_debug_output_gets_no_snapshot() {
    let codec = <Shown as catga::aggregates::Aggregate>::SNAPSHOTS.expect("it has the option");
    let encodes = |worth| codec.encode(&Shown(vec![Coin::Gold { worth }])).is_ok();
    assert_eq!([0, 5].map(encodes), [true, false]);
}
