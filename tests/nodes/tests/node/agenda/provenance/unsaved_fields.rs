//! Fields that a checkpoint lacks.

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
    use catga::{Checkpointed, MessagePack};

    macro_rules! rows {
        ($($item:item)*) => {$(#[derive(PartialEq, Serialize, Deserialize)] $item)*};
    }
    rows! {
        struct Plain { id: u64 }
        struct Wider { id: u64, cost: Option<u64> }
        struct Hidden { id: u64, #[serde(skip_serializing)] cost: Option<u64> }
        struct Sparse { id: u64, #[serde(skip_serializing_if = "Option::is_none")] cost: Option<u64> }
        struct Aliased { #[serde(alias = "key")] id: u64 }
        struct Boxed { id: Box<u8> }
        struct Both { #[serde(alias = "key")] id: u64, #[serde(skip)] cost: u64 }
    }
    let bytes = vec![Plain { id: 7 }].save_as::<MessagePack>().expect("encoded");
    macro_rules! lacking {
        ($($row:ty),*) => { [$(Vec::<$row>::unsaved_struct_as::<MessagePack>(&bytes)),*] };
    }
    assert_eq!(lacking!(Wider, Hidden, Both), [Some("Wider"), Some("Hidden"), Some("Both")]);
    assert_eq!(lacking!(Plain, Sparse, Aliased, Boxed), [None; 4]);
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

#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Transparent {
    purses: Vec<u32>,
    #[serde(skip)]
    coins: u64,
}

#[projection(name = "transparent")]
impl Transparent {
    fn filled(&mut self, event: &Filled) {
        self.purses.push(event.purse);
        self.coins += 1;
    }
}

#[test]
fn a_skipped_field_of_a_transparent_struct_is_folded_again() {
    run(1, async |host| {
        release::<Transparent>(&host, &[Create, Fill(1)], |it| it.coins).await;
        for coins in [1, 2] {
            assert_eq!(
                release::<Transparent>(&host, &[Fill(1)], |it| it.coins).await,
                (coins, vec![])
            );
        }
    });
}
