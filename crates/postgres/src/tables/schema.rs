//! The schema of a table in the database: its name, its creation, its views for reporting tools, and the removal of
//! former ones. The statements here need the settings of a [`Scope`].

mod current;
mod former;
mod name;
mod open;
mod scope;

pub(crate) use self::current::CurrentSchema;
pub(crate) use self::former::{remove_former, stored_places};
pub(crate) use self::name::{quoted, schema_name};
pub(crate) use self::open::open;
pub(crate) use self::scope::Scope;

pub(crate) const WRITE_NOTE: &str = "insert into catga_notes values ($1, $2) \
                                     on conflict (name) do update set value = excluded.value";

/// Has a row unless `catga_watched` is missing.
pub(crate) const SELECT_IS_WATCHED: &str =
    "select true where to_regclass('catga_watched') is not null";

pub(crate) const ADD_TRIGGERS: &str = include_str!("schema/triggers.sql");

/// Finds a table that another program has dropped, written or replaced, as a restore of that table alone does. A restore
/// of the whole schema replaces Catga's own tables too, and its rows fit its position.
pub(crate) const SELECT_FOREIGN_CHANGE: &str = r"
    with tables as (
        select catga_watched.*, id <> found as is_replaced, id <> 0 and found = 0 as is_dropped
        from catga_watched, coalesce(to_regclass(quote_ident(name))::oid, 0) found
    )
    select case when is_dropped then format(
        'another program has dropped `%s`; if no fold or query needs it, run '
        '`update %I.catga_watched set id = 0, change = null where name = %L`',
        name, current_schema(), name
    ) else format(
        '%s `%s`; if the rows are right, run `delete from %I.catga_watched`',
        coalesce(change, 'another program has replaced'), name, current_schema()
    ) end
    from tables
    where change is not null or is_dropped
        or is_replaced and not exists (select from tables where is_replaced and name like 'catga\_%')
    order by name limit 1";

/// Notes the shape of each table that has none: it is new or was stored without a note, or an operator has accepted it.
pub(crate) const NOTE_SHAPES: &str = concat!(
    include_str!("schema/shapes.sql"),
    "insert into catga_notes select 'shape ' || name, convert_to(parts::text, 'UTF8') from shapes
    where 'shape ' || name not in (select name from catga_notes) on conflict do nothing"
);

/// Finds a table whose shape is not the noted one.
pub(crate) const SELECT_OTHER_SHAPE: &str = concat!(
    include_str!("schema/shapes.sql"),
    "select format(
        'another program has altered `%s` (%s); if the rows are right, undo that or run '
        '`delete from %I.catga_notes where name = %L`',
        name, string_agg(case when part = any (parts) then 'new: ' else 'gone: ' end || part, '; ' order by part),
        current_schema(), 'shape ' || name
    )
    from (
        select name, parts, (
            select convert_from(value, 'UTF8')::text[] from catga_notes where name = 'shape ' || shapes.name
        ) as noted
        from shapes offset 0
    ) tables, unnest(parts || noted) part
    where (part = any (parts)) <> (part = any (noted))
    group by name order by name limit 1"
);
