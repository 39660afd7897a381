//! The comments on an article.

use catga::prelude::*;
use utoipa::ToSchema;

use crate::articles::{Article, id_in, load, require_author};
use crate::profiles::Profile;
use crate::{Conduit, Rejection, require};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "comment.add", reply = CommentReply, error = Rejection)]
pub struct AddComment {
    viewer: Uuid,
    slug: String,
    comment: NewComment,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct NewComment {
    body: String,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "comment.list", reply = Comments, error = Rejection)]
pub struct ListComments {
    viewer: Option<Uuid>,
    slug: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "comment.delete", error = Rejection)]
pub struct DeleteComment {
    viewer: Uuid,
    slug: String,
    id: u32,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct CommentReply {
    comment: Comment,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Comments {
    comments: Vec<Comment>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Comment {
    id: u32,
    body: String,
    created_at: Timestamp,
    updated_at: Timestamp,
    author: Profile,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "article.commented", stream = Article, key = article)]
pub struct Commented {
    pub article: Uuid,
    pub id: u32,
    pub author: Uuid,
    pub body: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "article.comment-deleted", stream = Article, key = article)]
pub struct CommentDeleted {
    pub article: Uuid,
    pub id: u32,
}

#[service(part)]
impl Conduit {
    async fn add_comment(&self, cmd: AddComment, tx: &mut Tx) -> Answer<CommentReply, Rejection> {
        let body = cmd.comment.body;
        require(!body.trim().is_empty(), "body can't be blank")?;
        require(body.len() <= 10_000, "body is too long")?;
        let mut article = load(&cmd.slug, tx).await?;
        let id = u32::try_from(article.version()).map_err(Fault::from_error)?;
        article.emit(Commented { article: article.id, id, author: cmd.viewer, body: body.clone() });
        let author = self.profile(cmd.viewer, Some(cmd.viewer)).await?;
        let comment = Comment { id, body, created_at: tx.now(), updated_at: tx.now(), author };
        Ok(CommentReply { comment })
    }

    async fn list_comments(&self, query: ListComments) -> Answer<Comments, Rejection> {
        let article = self.articles.get(&id_in(&query.slug)?).await?.ok_or(Rejection::NotFound)?;
        let sql = "select id, author, body, at from comments where article = $1
                   order by id desc limit 1000";
        let mut comments = Vec::new();
        for (id, author, body, at) in self.tables.rows(sql, (article.id,)).await? {
            let author = self.profile(author, query.viewer).await?;
            comments.push(Comment { id, body, created_at: at, updated_at: at, author });
        }
        Ok(Comments { comments })
    }

    async fn delete_comment(&self, cmd: DeleteComment, tx: &mut Tx) -> Answer<(), Rejection> {
        let mut article = load(&cmd.slug, tx).await?;
        let sql = "select author from comments where article = $1 and id = $2";
        // The author of a comment never changes, so this read needs no condition.
        let author = self.tables.unguarded().row(sql, (article.id, cmd.id)).await?;
        require_author(author.ok_or(Rejection::NotFound)?, cmd.viewer)?;
        article.emit(CommentDeleted { article: article.id, id: cmd.id });
        Ok(())
    }
}
