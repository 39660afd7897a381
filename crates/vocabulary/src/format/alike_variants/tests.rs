#![allow(dead_code, reason = "the types are only searched")]

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Deserialize;
use uuid::Uuid;

use super::*;
use crate::Timestamp;

macro_rules! untagged {
    ($($(#[$attribute:meta])* $name:ident { $($variants:tt)* })*) => {$(
        #[derive(Deserialize)]
        #[serde(untagged)]
        $(#[$attribute])*
        enum $name { $($variants)* }
    )*};
}

fn path<T: DeserializeOwned>() -> Option<String> {
    AlikeVariants::of::<T>().map(|it| it.path)
}

untagged! {
    Amount { Text(String), Cents(u32), Points(u32) }
    Owner { User { id: Uuid }, Team { id: Uuid } }
}

#[derive(Deserialize)]
enum Tier {
    Free,
    Plus,
}

#[test]
fn variants_that_are_written_alike_are_found() {
    #[derive(Deserialize)]
    struct Note {
        text: Option<String>,
    }
    untagged! {
        Answered { Yes, No }
        Times { From(Timestamp), Until(Timestamp) }
        Points { Flat(u32, u32), Polar(u32, u32) }
        Lists { Added(Vec<String>), Removed(Vec<String>) }
        Notes { Public(Note), Private(Note) }
        Changes { Up { to: Tier, by: Vec<u8>, why: String }, Down { to: Tier, by: Vec<u8>, why: String } }
        Shadowed { Cash { cents: u32 }, Card { cents: u32, digits: u32 } }
        Outer { Flag(bool), Inner(Amount) }
    }
    macro_rules! found {
        ($($type:ty)*) => {$(assert!(path::<$type>().is_some(), stringify!($type));)*};
    }
    found!(Amount Owner Answered Times Points Lists Notes Changes Shadowed Outer);
}

#[test]
fn variants_that_can_be_told_apart_are_not_found() {
    #[derive(Deserialize)]
    #[serde(try_from = "u32")]
    struct Even(u32);
    impl TryFrom<u32> for Even {
        type Error = &'static str;

        fn try_from(number: u32) -> Result<Self, Self::Error> {
            number.is_multiple_of(2).then_some(Self(number)).ok_or("it is odd")
        }
    }
    #[derive(Deserialize)]
    enum Size {
        Small,
    }
    #[derive(Deserialize)]
    struct Chain(Option<Box<Self>>, u32);
    untagged! {
        Distinct { Nothing, Number(u32), At(Timestamp), Id(Uuid), Address(IpAddr), Text(String) }
        Checked { Even(Even), Other(u32) }
        Lists { Numbers(Vec<u32>), Texts(Vec<String>) }
        Maps { Numbers(BTreeMap<String, u32>), Texts(BTreeMap<String, String>) }
        Tuples { Flat(u32, u32), Deep(u32, u32, u32) }
        Fields { Mail { id: u32, to: String }, Call { id: u32, number: String } }
        Types { Number { id: u32, value: u32 }, Text { id: u32, value: String } }
        Kinds { Plan { kind: Tier }, Box { kind: Size } }
        Longest { Card { cents: u32, digits: u32 }, Cash { cents: u32 } }
        #[serde(deny_unknown_fields)]
        Strict { Cash { cents: u32 }, Card { cents: u32, digits: u32 } }
        Any { Text(String), List(Vec<Self>), Map(BTreeMap<String, Self>) }
        Endless { Number(u32), Again(Box<Self>) }
    }
    macro_rules! not_found {
        ($($type:ty)*) => {$(assert_eq!(path::<$type>(), None, stringify!($type));)*};
    }
    not_found!(Distinct Checked Lists Maps Tuples Fields Types Kinds Longest Strict Any Endless Chain);
}

#[test]
fn the_enum_is_found_within_other_types() {
    #[derive(Deserialize)]
    enum Tree<T> {
        Branches(Vec<Self>),
        Leaf { id: Uuid, values: BTreeMap<Uuid, (Timestamp, Tier, Option<T>)> },
    }
    #[derive(Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged<T> {
        All { of: Vec<Self> },
        Paid { tier: Tier, id: Uuid, amounts: Vec<T> },
    }
    #[derive(Deserialize)]
    #[serde(tag = "kind", content = "value")]
    enum Adjacent<T> {
        Nothing,
        Paid(T),
    }
    #[derive(Deserialize)]
    struct Flat<T> {
        id: Uuid,
        #[serde(flatten)]
        rest: T,
    }
    #[derive(Deserialize)]
    struct Price<T> {
        amount: T,
    }
    fn paths<T: DeserializeOwned>() -> [Option<String>; 4] {
        [path::<Tree<T>>(), path::<Tagged<T>>(), path::<Adjacent<T>>(), path::<Flat<Price<T>>>()]
    }
    let expected =
        ["Branches.Leaf.values", "amounts", "value", "amount"].map(|it| Some(it.to_owned()));
    assert_eq!(paths::<Amount>(), expected);
    assert_eq!(paths::<Owner>(), expected);
    assert_eq!(paths::<u32>(), [const { None }; 4]);
}

#[test]
fn a_uuid_takes_as_few_places_as_a_text() {
    fn places<T: DeserializeOwned>() -> usize {
        let mut search = Search { read: read::<T>, seen: BTreeSet::new(), places: 0 };
        assert_eq!(search.explore(Sample::HOLE, 0), None);
        search.places
    }
    assert_eq!(places::<Uuid>(), places::<String>());
    assert_eq!(path::<(Uuid, Amount)>(), Some(String::new()));
}
