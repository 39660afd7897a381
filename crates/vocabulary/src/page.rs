//! The part of a list that a query asks for, and the reply with that part.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The number of items on a page, unless the query has a `limit`.
pub const LIMIT: usize = 50;

/// The most items on a page.
pub const LIMIT_MAX: usize = 1000;

/// An empty `after` means the first page. So a cursor with no other character than this, also the empty one, is
/// written with one more.
const EMPTY: char = '∅';

/// The name of the schema of [`Paged`], by which a route recognizes it.
pub const PAGED: &str = "CatgaPaged";

/// The same for [`TwoWayPaged`].
pub const TWO_WAY_PAGED: &str = "CatgaTwoWayPaged";

/// The part of a list that a query asks for. Flatten it into the query, and reply with [`Paged`].
///
/// # Example
/// ```
/// use catga::Page;
///
/// let page = Page { after: Some("b".to_owned()), limit: 2 };
/// let rest = ["a", "b", "c", "d", "e"].into_iter().filter(|name| Some(*name) > page.after.as_deref());
/// let paged = page.of(rest, |name| *name);
/// assert_eq!((paged.items, paged.next.as_deref()), (vec!["c", "d"], Some("d")));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(
    feature = "openapi",
    derive(utoipa::ToSchema),
    schema(as = CatgaPage, description = "A part of a list")
)]
pub struct Page {
    /// The `next` or `previous` of another page; absent for the first page.
    #[serde(default, deserialize_with = "cursor", serialize_with = "write_cursor")]
    pub after: Option<String>,
    /// The maximum number of items: 1 to 1000.
    #[serde(default = "default_limit", deserialize_with = "limit")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 1000, default = 50))]
    pub limit: usize,
}

/// One page of a list. Over HTTP, the response links to the next one by `Link: <…>; rel="next"`, unless that link
/// is very long.
///
/// # Example
/// ```
/// use catga::{Page, Paged};
///
/// let first: Paged<u32> = Page { after: None, limit: 2 }.of([7, 8, 9], |id| *id);
/// assert_eq!(first.items, [7, 8]);
///
/// // The client sends `next` as the `after` of its next query.
/// assert_eq!(first.next.as_deref(), Some("8"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paged<T> {
    /// The items, in order.
    pub items: Vec<T>,
    /// The `after` of the next page; none if this is the last one.
    #[serde(default, deserialize_with = "cursor", serialize_with = "write_cursor")]
    pub next: Option<String>,
}

/// One page of a list, with a cursor for each direction. A client sends either one as the `after` of its next query.
/// Over HTTP, the response also has them as links with `rel="next"` and `rel="prev"`.
///
/// `List::two_way_page` returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TwoWayPaged<T> {
    /// The items, in order.
    pub items: Vec<T>,
    /// The `after` of the next page; none if this is the last one.
    pub next: Option<String>,
    /// The `after` of the previous page; none if this is the first one, or if `skip` has passed the end of the list.
    /// It leads to an empty page if all earlier items have left the list.
    pub previous: Option<String>,
}

/// The first 50 items.
impl Default for Page {
    fn default() -> Self {
        Self { after: None, limit: LIMIT }
    }
}

impl Page {
    /// Takes the page from `rest`, the ordered items that follow [`after`](Self::after). It reads one extra item to
    /// detect whether there is another page. `cursor` returns the `after` value for an item.
    ///
    /// Use it for items in memory. For SQL, use [`Table::page`](crate::Table::page): rows that a `limit` has cut off
    /// would look like the end of the list here.
    pub fn of<T, C: ToString>(
        &self,
        rest: impl IntoIterator<Item = T>,
        cursor: impl FnOnce(&T) -> C,
    ) -> Paged<T> {
        let mut rest = rest.into_iter();
        let items: Vec<_> = rest.by_ref().take(self.limit.clamp(1, LIMIT_MAX)).collect();
        let next = match items.last() {
            Some(last) if rest.next().is_some() => Some(cursor(last).to_string()),
            _ => None,
        };
        Paged { items, next }
    }
}

impl<T> Paged<T> {
    /// Converts each item, as from an aggregate into what a caller may see of it.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Paged<U> {
        Paged { items: self.items.into_iter().map(convert).collect(), next: self.next }
    }
}

impl<T> TwoWayPaged<T> {
    /// Converts each item, as from an aggregate into what a caller may see of it.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> TwoWayPaged<U> {
        let Self { items, next, previous } = self;
        TwoWayPaged { items: items.into_iter().map(convert).collect(), next, previous }
    }
}

fn default_limit() -> usize {
    LIMIT
}

/// Treats an empty string as absent, since forms send empty values.
fn cursor<'de, D: Deserializer<'de>>(source: D) -> Result<Option<String>, D::Error> {
    let mut cursor = Option::<String>::deserialize(source)?.filter(|cursor| !cursor.is_empty());
    if let Some(cursor) = cursor.as_mut().filter(|cursor| is_marked(cursor)) {
        cursor.pop();
    }
    Ok(cursor)
}

#[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
fn write_cursor<S: Serializer>(cursor: &Option<String>, to: S) -> Result<S::Ok, S::Error> {
    match cursor {
        Some(cursor) if is_marked(cursor) => to.serialize_some(&format!("{cursor}{EMPTY}")),
        _ => cursor.serialize(to),
    }
}

fn is_marked(cursor: &str) -> bool {
    cursor.chars().all(|character| character == EMPTY)
}

/// The error names the field, since serde loses the path within a flattened struct.
fn limit<'de, D: Deserializer<'de>>(source: D) -> Result<usize, D::Error> {
    let limit = usize::deserialize(source).ok().filter(|limit| (1..=LIMIT_MAX).contains(limit));
    limit.ok_or_else(|| {
        de::Error::custom(format_args!("`limit` must be a whole number from 1 to {LIMIT_MAX}"))
    })
}

#[cfg(feature = "openapi")]
mod schema {
    use std::borrow::Cow;

    use utoipa::__dev::ComposeSchema;
    use utoipa::ToSchema;
    use utoipa::openapi::RefOr;
    use utoipa::openapi::schema::Schema;

    use super::{PAGED, Paged, TWO_WAY_PAGED, TwoWayPaged};

    /// One page of a list
    #[derive(ToSchema)]
    #[expect(dead_code, reason = "only its schema is read")]
    struct PagedSchema<T> {
        /// The items, in order.
        items: Vec<T>,
        /// The `after` of the next page; none if this is the last one.
        next: Option<String>,
    }

    /// One page of a list
    #[derive(ToSchema)]
    #[expect(dead_code, reason = "only its schema is read")]
    struct TwoWayPagedSchema<T> {
        /// The items, in order.
        items: Vec<T>,
        /// The `after` of the next page; none if this is the last one.
        next: Option<String>,
        /// The `after` of the previous page; none if this is the first one.
        previous: Option<String>,
    }

    macro_rules! page_schema {
        ($page:ident, $schema:ident, $name:expr) => {
            /// The derive of `ToSchema` calls it for a field whose type is a page.
            impl<T: ToSchema> ComposeSchema for $page<T> {
                fn compose(arguments: Vec<RefOr<Schema>>) -> RefOr<Schema> {
                    $schema::<T>::compose(arguments)
                }
            }

            /// A derived one would refer to the schema of `T`, and not list it.
            impl<T: ToSchema> ToSchema for $page<T> {
                fn name() -> Cow<'static, str> {
                    $name.into()
                }

                fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
                    schemas.push((T::name().into_owned(), T::schema()));
                    T::schemas(schemas);
                }
            }
        };
    }

    page_schema!(Paged, PagedSchema, PAGED);
    page_schema!(TwoWayPaged, TwoWayPagedSchema, TWO_WAY_PAGED);
}
