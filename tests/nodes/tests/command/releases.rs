//! Releases that change a command, an event or an index, and meet the data or the nodes of another release.

mod added_fields;
mod added_tags;
mod command_versions;
mod downgrades;
mod dropped_values;
mod entries;
mod handler_kinds;
mod ignored_fields;
mod index_names;
mod moved_events;
mod namesakes;
mod refactorings;
mod renamed_rejections;
mod renamed_routes;
mod side_by_side;
