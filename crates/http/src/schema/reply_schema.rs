//! Gives a schema to the replies for which utoipa has no `ToSchema`: a `Uuid`, a tuple, and collections of them.
//!
//! Rust refuses one impl for each `ToSchema` beside one for `Uuid`, since utoipa might add that `ToSchema`. So the two
//! impls have different arguments, [`Derived`] and [`Composed`]. Exactly one impl fits each reply, which lets the
//! compiler infer the argument. For example, `Vec<String>` is only derived, and `Vec<Uuid>` is only composed.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::marker::PhantomData;

use catga_vocabulary::{Paged, TwoWayPaged};
use serde_json::Value;
use utoipa::{PartialSchema, ToSchema};
use uuid::Uuid;

use crate::schema::json::{Schemas, object, to_json};

/// A reply that OpenAPI can describe. It is one of these:
///
/// - a type with `ToSchema`,
/// - a `Uuid`,
/// - a tuple of two to four such replies,
/// - an `Option`, a `Vec`, a [`Paged`], a set or a map of such replies.
///
/// Derive `ToSchema` for your own types. The compiler infers `Kind`.
///
/// ```
/// # use catga_vocabulary::Query;
/// # use catga_http::{ReplySchema, Routes, get};
/// # use utoipa::ToSchema;
/// fn serve<Q: Query + ToSchema, Kind>(routes: Routes) -> Routes
/// where
///     Q::Reply: ReplySchema<Kind>,
/// {
///     routes.route(&format!("/{}", Q::NAME), get::<Q>())
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "the reply `{Self}` has no schema for OpenAPI",
    label = "a type in the reply of this message lacks `ToSchema`",
    note = "add `#[derive(ToSchema)]` to each of your types in the reply, also to one with `#[derive(Id)]`",
    note = "wrap a type of another crate in a struct, and give its field `#[schema(value_type = …)]`"
)]
pub trait ReplySchema<Kind> {
    #[doc(hidden)]
    const SCHEMA_SOURCE: SchemaSource;
}

/// The kind of a reply with `ToSchema`.
#[derive(Debug)]
pub enum Derived {}

/// The kind of a reply without `ToSchema`. `Parts` has the kinds of the types within that reply.
#[derive(Debug)]
pub struct Composed<Parts>(PhantomData<Parts>);

/// The three functions of a `ToSchema`, also for a type without one.
#[derive(Clone, Copy, Debug)]
pub struct SchemaSource {
    pub(crate) name: fn() -> Cow<'static, str>,
    pub(crate) root: fn() -> Value,
    /// Lists the schemas that the root refers to.
    pub(crate) nested: fn(&mut Schemas),
}

#[diagnostic::do_not_recommend]
impl<T: ToSchema> ReplySchema<Derived> for T {
    const SCHEMA_SOURCE: SchemaSource =
        SchemaSource { name: T::name, root: || to_json(&T::schema()), nested: T::schemas };
}

impl ReplySchema<Composed<()>> for Uuid {
    const SCHEMA_SOURCE: SchemaSource = SchemaSource {
        name: || "Uuid".into(),
        root: || object! { "type": "string", "format": "uuid" },
        nested: |_| {},
    };
}

/// A collection of composed items. It is named like the same collection of texts, and `$schema` writes its schema.
macro_rules! collection {
    ($collection:ident<T $(, $hasher:ident)?>, $schema:ident) => {
        impl<T: ReplySchema<Composed<Parts>>, Parts $(, $hasher)?> ReplySchema<Composed<Parts>>
            for $collection<T $(, $hasher)?>
        {
            const SCHEMA_SOURCE: SchemaSource = SchemaSource {
                name: <$collection<String> as ToSchema>::name,
                root: || $schema(&(T::SCHEMA_SOURCE.root)()),
                nested: T::SCHEMA_SOURCE.nested,
            };
        }
    };
}

collection!(Option<T>, optional);
collection!(Vec<T>, list);
collection!(BTreeSet<T>, set);
collection!(HashSet<T, Hasher>, set);
collection!(Paged<T>, page);
collection!(TwoWayPaged<T>, two_way_page);

/// A map with composed keys, or with derived keys and composed values. Any other map has `ToSchema`.
macro_rules! map {
    ($map:ident<K, V $(, $hasher:ident)?>) => {
        map!($map<K, V $(, $hasher)?>, [KeyParts, ValueKind], Composed<KeyParts>, ValueKind);
        map!($map<K, V $(, $hasher)?>, [ValueParts], Derived, Composed<ValueParts>);
    };
    ($map:ident<K, V $(, $hasher:ident)?>, [$($free:ident),+], $of_key:ty, $of_value:ty) => {
        impl<K: ReplySchema<$of_key>, V: ReplySchema<$of_value>, $($free),+ $(, $hasher)?>
            ReplySchema<Composed<($of_key, $of_value)>> for $map<K, V $(, $hasher)?>
        {
            const SCHEMA_SOURCE: SchemaSource = SchemaSource {
                name: || stringify!($map).into(),
                root: || map(&(K::SCHEMA_SOURCE.root)(), &(V::SCHEMA_SOURCE.root)()),
                nested: |schemas| {
                    (K::SCHEMA_SOURCE.nested)(schemas);
                    (V::SCHEMA_SOURCE.nested)(schemas);
                },
            };
        }
    };
}

map!(BTreeMap<K, V>);
map!(HashMap<K, V, Hasher>);

/// No tuple has `ToSchema`, so its items may be of any kind.
macro_rules! tuple {
    ($($item:ident: $kind:ident),+) => {
        impl<$($item: ReplySchema<$kind>, $kind),+> ReplySchema<Composed<($($kind),+)>> for ($($item),+) {
            const SCHEMA_SOURCE: SchemaSource = SchemaSource {
                name: || "Tuple".into(),
                root: || tuple(&[$(($item::SCHEMA_SOURCE.root)()),+]),
                nested: |schemas| {
                    $(($item::SCHEMA_SOURCE.nested)(schemas);)+
                },
            };
        }
    };
}

tuple!(A: KindA, B: KindB);
tuple!(A: KindA, B: KindB, C: KindC);
tuple!(A: KindA, B: KindB, C: KindC, D: KindD);

fn optional(value: &Value) -> Value {
    object! { "oneOf": [&object! { "type": "null" }, value] }
}

fn list(item: &Value) -> Value {
    object! { "type": "array", "items": item }
}

fn set(item: &Value) -> Value {
    object! { "type": "array", "items": item, "uniqueItems": true }
}

fn page(item: &Value) -> Value {
    with_items(to_json(&Paged::<String>::schema()), item)
}

fn two_way_page(item: &Value) -> Value {
    with_items(to_json(&TwoWayPaged::<String>::schema()), item)
}

fn with_items(mut page: Value, item: &Value) -> Value {
    page["properties"]["items"]["items"] = item.clone();
    page
}

fn map(key: &Value, value: &Value) -> Value {
    object! { "type": "object", "propertyNames": key, "additionalProperties": value }
}

fn tuple(items: &[Value]) -> Value {
    object! { "type": "array", "prefixItems": items }
}
