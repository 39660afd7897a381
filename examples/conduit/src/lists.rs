//! Lists of articles. An index serves each list by tag, and a table serves the joins.

use catga::prelude::*;
use utoipa::ToSchema;

use crate::articles::{Article, ArticleView};
use crate::{Conduit, Rejection};

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "article.list", reply = Articles, error = Rejection)]
pub struct ListArticles {
    viewer: Option<Uuid>,
    tag: Option<String>,
    author: Option<String>,
    favorited: Option<String>,
    limit: Option<u32>,
    offset: Option<u32>,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "article.feed", reply = Articles, error = Rejection)]
pub struct Feed {
    viewer: Uuid,
    limit: Option<u32>,
    offset: Option<u32>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Articles {
    articles: Vec<ArticleView>,
    articles_count: u64,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "tag.list", reply = Tags)]
pub struct ListTags;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Tags {
    tags: Vec<String>,
}

#[service(part)]
impl Conduit {
    async fn list_articles(&self, query: ListArticles) -> Answer<Articles, Rejection> {
        let limit = query.limit.unwrap_or(20).min(100);
        let offset = query.offset.unwrap_or(0);
        let author = self.id_of(query.author).await?;
        let fan = self.id_of(query.favorited).await?;
        let tag = query.tag.unwrap_or_default();
        if author.is_none() && fan.is_none() {
            let list = self.articles.by(Article::TAG).is(&tag).rev().skip(offset.into());
            let page = list.take(limit as usize).await?;
            let ids = page.iter().map(|article| article.id).collect();
            return self.articles(ids, list.count().await?, query.viewer).await;
        }
        let sql = "
            with liked as (select article from favorites where fan = $2), found as (
                select number, id from articles where (author = $1 or id in liked)
                    and ($1 is null or author = $1) and ($2 is null or id in liked)
                    and ($3 = '' or $3 in (select value from json_each(tags))))
            select json_group_array(id order by number desc), (select count(*) from found)
            from (select * from found order by number desc limit $4 offset $5)";
        let found = self.tables.row(sql, (author, fan, tag, limit, offset)).await?;
        let (ids, count) = found.unwrap_or_default();
        self.articles(ids, count, query.viewer).await
    }

    async fn feed(&self, query: Feed) -> Answer<Articles, Rejection> {
        let authors = self.user(Some(query.viewer)).await?.follows;
        let sql = "select sum(articles) from authors where id in (select value from json_each($1))";
        let count: Option<u64> = self.tables.row(sql, (&authors,)).await?.flatten();
        let sql = "select id from articles where author in (select value from json_each($1))
                   order by number desc limit $2 offset $3";
        let limit = query.limit.unwrap_or(20).min(100);
        let ids = self.tables.rows(sql, (authors, limit, query.offset.unwrap_or(0))).await?;
        self.articles(ids, count.unwrap_or(0), Some(query.viewer)).await
    }

    /// The most popular tags of the newest 1,000 articles.
    async fn list_tags(&self, _query: ListTags) -> Answer<Tags> {
        let sql = "select value from (select tags from articles order by number desc limit 1000),
                   json_each(tags) group by value order by count(*) desc, value limit 100";
        Ok(Tags { tags: self.tables.rows(sql, ()).await? })
    }
}

impl Conduit {
    /// An unknown name gets the nil id, which has no articles.
    async fn id_of(&self, name: Option<String>) -> Result<Option<Uuid>, Fault> {
        let Some(name) = name else { return Ok(None) };
        Ok(Some(self.user_named(&name).await?.unwrap_or_default().id))
    }

    async fn articles(
        &self,
        ids: Vec<Uuid>,
        articles_count: u64,
        viewer: Option<Uuid>,
    ) -> Answer<Articles, Rejection> {
        let mut articles = Vec::new();
        for id in ids {
            if let Some(article) = self.articles.get(&id).await? {
                let mut view = self.reply(article, viewer).await?.article;
                view.body = None;
                articles.push(view);
            }
        }
        Ok(Articles { articles, articles_count })
    }
}
