//! The rows in SQLite that feeds, searches and comments are read from.

use catga::prelude::*;

use crate::articles::{Deleted, Favorited, Written};
use crate::comments::{CommentDeleted, Commented};

pub struct Tables;

#[table(name = "conduit", version = 1, schema = "tables.sql")]
impl Tables {
    fn written(Written { id, author, text }: &Written, meta: &EventMeta) -> Rows {
        let tags = &text.tag_list;
        if meta.version > 1 {
            return rows!("update articles set tags = $2 where id = $1", id, tags);
        }
        rows!("insert into articles (id, author, tags) values ($1, $2, $3)", id, author, tags)
            .and(rows!("insert or ignore into authors values ($1, 0)", author))
            .and(rows!("update authors set articles = articles + 1 where id = $1", author))
    }

    fn favorited(event: &Favorited) -> Rows {
        if event.is_fan {
            rows!("insert or ignore into favorites values ($1, $2)", event.reader, event.id)
        } else {
            rows!("delete from favorites where fan = $1 and article = $2", event.reader, event.id)
        }
    }

    fn commented(Commented { article, id, author, body }: &Commented, meta: &EventMeta) -> Rows {
        rows!(
            "insert into comments values ($1, $2, $3, $4, $5)",
            article,
            id,
            author,
            body,
            meta.at
        )
    }

    fn comment_deleted(event: &CommentDeleted) -> Rows {
        rows!("delete from comments where article = $1 and id = $2", event.article, event.id)
    }

    fn deleted(event: &Deleted) -> Rows {
        rows!("delete from articles where id = $1", event.id)
            .and(rows!("delete from comments where article = $1", event.id))
            .and(rows!("update authors set articles = articles - 1 where id = $1", event.author))
    }
}
