//! A serde serializer that writes no bytes: it searches a value, or hashes the order of the value's elements.
//!
//! Each part of the value yields a `u64`. The hashes of ordered elements, as in a tuple, are chained, so their order
//! matters. The hashes of unordered elements, as in a set or a struct, are added up, so their order does not matter.
//!
//! The hashes are stored in journals, so no seed and no step of the computation may ever change.

mod elements;

use std::any::type_name;
use std::fmt::{self, Display, Write};

use serde::Serialize;
use serde::ser::{self, Serializer};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The serializer. Each variant is one kind of walk over a value. The `Find…` walks hash nothing, and end with [`Stop`]
/// at their first match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Walk {
    /// Stops at the first tuple, array or list of bytes that has several elements.
    FindTuple,
    /// Like `FindTuple`, but also stops at any other list that has several elements.
    FindTupleOrList,
    /// Stops at the first `Some` that contains `None` or a unit. In this walk, `None` and units yield [`NOTHING`] and
    /// no other value does, which is how `serialize_some` recognizes them.
    FindEmptySome,
    /// Stops at the first map or set that may have several elements.
    FindUnordered,
    /// Hashes the value. The order matters within tuples, arrays and lists of bytes.
    HashTuples,
    /// Hashes the value. The order also matters within all other lists.
    HashLists,
    /// Like `HashLists`, but leaves out the fields that are `None`. No digest accompanies this hash, so it also tells
    /// `true` from 1, bytes from a text, and a map from a sequence.
    HashCommand,
}

/// Ends a walk early: a search has found a match, or the value cannot be serialized.
#[derive(Debug)]
pub(super) struct Stop;

catga_vocabulary::format_by!(Display for Stop, |_, f| f.write_str("the walk over the value has stopped"));

impl std::error::Error for Stop {}

impl ser::Error for Stop {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

// Each kind of value is hashed with its own seed, so that equal bytes of different kinds give different hashes.
const NOTHING: u64 = 1;
const INTEGER: u64 = 2;
const FLOAT: u64 = 3;
const TEXT: u64 = 4;
const COMPOUND: u64 = 5;
const BOOL: u64 = 6;
const BYTES: u64 = 7;

impl Walk {
    #[inline]
    const fn is_search(self) -> bool {
        !matches!(self, Self::HashTuples | Self::HashLists | Self::HashCommand)
    }

    /// Hashes `bytes`. A search skips the work, and yields zero.
    #[inline]
    fn hash(self, seed: u64, bytes: &[u8]) -> u64 {
        if self.is_search() { 0 } else { xxh3_64_with_seed(bytes, seed) }
    }

    /// Combines two hashes in such a way that their order matters.
    #[inline]
    fn pair(self, left: u64, right: u64) -> u64 {
        self.hash(left, &right.to_le_bytes())
    }

    /// Combines the name of a field or a variant with the hash of its value.
    #[inline]
    pub(super) fn named(self, name: &str, value: u64) -> u64 {
        self.pair(self.hash(TEXT, name.as_bytes()), value)
    }

    /// Begins a compound whose elements have no order. `variant` is empty unless the compound is a variant of an enum.
    const fn unordered(self, variant: &'static str) -> Compound {
        Compound { walk: self, variant, is_ordered: false, hash: 0, key: 0 }
    }

    /// Begins a struct or a map.
    fn fields(self) -> Compound {
        self.unordered(if self == Self::HashCommand { "{}" } else { "" })
    }

    /// Stops the search for unordered data at a set or a map of `len` elements, unless it has only one order.
    fn check_unordered(self, len: Option<usize>) -> Result<(), Stop> {
        if self == Self::FindUnordered && len.is_none_or(|len| len > 1) {
            return Err(Stop);
        }
        Ok(())
    }

    /// True if a field of the type `T` whose value has this `hash` is left out.
    ///
    /// Only an `Option` is. Another type may write null for "remove it", and skip its field for "keep it".
    #[inline]
    fn leaves_out<T: ?Sized>(self, hash: u64) -> bool {
        hash == NOTHING
            && self == Self::HashCommand
            && type_name::<T>().trim_start_matches('&').starts_with("core::option::Option<")
    }

    /// Begins a compound of `len` ordered elements. With fewer than two there is no order, so no search stops here.
    fn tuple(self, variant: &'static str, len: usize) -> Result<Compound, Stop> {
        if matches!(self, Self::FindTuple | Self::FindTupleOrList) && len > 1 {
            return Err(Stop);
        }
        Ok(Compound { is_ordered: len > 1, ..self.unordered(variant) })
    }
}

/// Hashes the elements of a sequence, a tuple, a map or a struct.
pub(super) struct Compound {
    walk: Walk,
    /// The name of the variant if the compound is a variant of an enum; otherwise empty.
    variant: &'static str,
    is_ordered: bool,
    /// The hash of the elements so far.
    hash: u64,
    /// In a map, the hash of the key whose value comes next.
    key: u64,
}

impl Compound {
    #[inline]
    fn add(&mut self, element: u64) {
        self.hash = if self.is_ordered {
            self.walk.pair(self.hash, element)
        } else {
            self.hash.wrapping_add(element)
        };
    }

    #[inline]
    fn finish(self) -> Result<u64, Stop> {
        Ok(self.walk.named(self.variant, self.walk.pair(COMPOUND, self.hash)))
    }
}

/// True for a *list*: a `Vec`, a slice or a `VecDeque`, which keep the order in which the program fills them.
///
/// Serde presents a set as a sequence too, so only the name of the type tells a list from a set. Any other collection
/// counts as a set. The payload's digest (`Format::digest`) ignores its order too.
fn is_list<Collection>() -> bool {
    let name = type_name::<Collection>();
    name.starts_with("&alloc::vec::Vec<")
        || name.starts_with("&[")
        || name.starts_with("&alloc::collections::vec_deque::VecDeque<")
}

/// A formatted text. One as short as a date or a decimal number needs no allocation.
#[derive(Default)]
struct Text(SmallVec<u8, 64>);

impl Write for Text {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.extend(text.bytes());
        Ok(())
    }
}

/// Implements the methods for the narrower integers. Each value is widened, so its width does not matter.
macro_rules! integers {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<u64, Stop> {
            self.serialize_i128(value.into())
        }
    )*};
}

impl Serializer for Walk {
    type Ok = u64;
    type Error = Stop;
    type SerializeSeq = Compound;
    type SerializeTuple = Compound;
    type SerializeTupleStruct = Compound;
    type SerializeTupleVariant = Compound;
    type SerializeMap = Compound;
    type SerializeStruct = Compound;
    type SerializeStructVariant = Compound;

    integers! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<u64, Stop> {
        if self == Self::HashCommand {
            return Ok(self.hash(BOOL, &[value.into()]));
        }
        self.serialize_i128(value.into())
    }

    #[inline]
    fn serialize_i128(self, value: i128) -> Result<u64, Stop> {
        Ok(self.hash(INTEGER, &value.to_le_bytes()))
    }

    fn serialize_u128(self, value: u128) -> Result<u64, Stop> {
        Ok(self.hash(INTEGER, &value.to_le_bytes()))
    }

    fn serialize_f32(self, value: f32) -> Result<u64, Stop> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<u64, Stop> {
        Ok(self.hash(FLOAT, &value.to_le_bytes()))
    }

    fn serialize_char(self, value: char) -> Result<u64, Stop> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<u64, Stop> {
        Ok(self.hash(TEXT, value.as_bytes()))
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<u64, Stop> {
        if self.is_search() {
            return Ok(0);
        }
        let mut text = Text::default();
        write!(text, "{value}").map_err(|_| Stop)?;
        Ok(self.hash(TEXT, &text.0))
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<u64, Stop> {
        Ok(self.hash(if self == Self::HashCommand { BYTES } else { TEXT }, value))
    }

    fn serialize_none(self) -> Result<u64, Stop> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Stop> {
        match value.serialize(self)? {
            NOTHING if self == Self::FindEmptySome => Err(Stop),
            NOTHING if self == Self::HashCommand => Ok(self.pair(NOTHING, NOTHING)),
            hash => Ok(hash),
        }
    }

    fn serialize_unit(self) -> Result<u64, Stop> {
        let is_told_apart = matches!(self, Self::FindEmptySome | Self::HashCommand);
        Ok(if is_told_apart { NOTHING } else { self.hash(NOTHING, &[]) })
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<u64, Stop> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<u64, Stop> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64, Stop> {
        Ok(self.named(variant, value.serialize(self)?))
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Compound, Stop> {
        self.check_unordered(len)?;
        Ok(self.unordered(""))
    }

    /// The standard collections call this method. Unlike `serialize_seq`, it sees the type of the collection.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<u64, Stop> {
        let items = items.into_iter();
        if !is_list::<I>() {
            self.check_unordered(items.size_hint().1)?;
        }
        let orders_lists =
            matches!(self, Self::HashLists | Self::HashCommand | Self::FindTupleOrList);
        // A list of bytes is ordered in every walk.
        let is_ordered = (orders_lists || type_name::<I::Item>() == "&u8") && is_list::<I>();
        let ordered_len = if is_ordered { items.size_hint().0 } else { 0 };
        let mut compound = self.tuple("", ordered_len)?;
        for item in items {
            compound.add(item.serialize(self)?);
        }
        compound.finish()
    }

    fn serialize_tuple(self, len: usize) -> Result<Compound, Stop> {
        self.tuple("", len)
    }

    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<Compound, Stop> {
        self.tuple("", len)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Compound, Stop> {
        self.tuple(variant, len)
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Compound, Stop> {
        self.check_unordered(len)?;
        Ok(self.fields())
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Compound, Stop> {
        Ok(self.fields())
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Compound, Stop> {
        Ok(self.unordered(variant))
    }

    /// False, as for `MessagePack`. Ids and addresses then serialize as bytes, which needs no allocation.
    fn is_human_readable(&self) -> bool {
        false
    }
}
