//! Lists of articles. The indexes of `Article` are their filters.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use catga::AnyOf;
use catga::prelude::*;
use catga::read_models::List;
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
        let author = self.id_of(query.author).await?;
        let fan = self.id_of(query.favorited).await?;
        let list = self
            .articles
            .all()
            .filter(Article::TAG, query.tag)
            .filter(Article::AUTHOR, author)
            .filter(Article::FAN, fan);
        let articles_count = list.count().await?;
        let articles = self.newest(list, query.limit, query.offset, query.viewer).await?;
        Ok(Articles { articles, articles_count })
    }

    async fn feed(&self, query: Feed) -> Answer<Articles, Rejection> {
        let authors = self.user(Some(query.viewer)).await?.follows;
        // The count of one author reads no entries, whereas that of the whole list would read all of them.
        let mut articles_count = 0;
        for author in &authors {
            articles_count += self.articles.by(Article::AUTHOR).is(author).count().await?;
        }
        let list = self.articles.all().filter(Article::AUTHOR, AnyOf(authors));
        let articles = self.newest(list, query.limit, query.offset, Some(query.viewer)).await?;
        Ok(Articles { articles, articles_count })
    }

    /// The most popular tags of the newest 1,000 articles.
    async fn list_tags(&self, _query: ListTags) -> Answer<Tags> {
        let newest = self.articles.all().rev().take(1000).await?;
        let mut counts = BTreeMap::<&String, u32>::new();
        for tag in newest.iter().flat_map(Article::tag) {
            *counts.entry(tag).or_default() += 1;
        }
        let mut tags: Vec<_> = counts.keys().copied().collect();
        tags.sort_by_key(|tag| Reverse(counts[tag]));
        Ok(Tags { tags: tags.into_iter().take(100).cloned().collect() })
    }
}

impl Conduit {
    /// An unknown name gets the nil id, which has no articles.
    async fn id_of(&self, name: Option<String>) -> Result<Option<Uuid>, Fault> {
        let Some(name) = name else { return Ok(None) };
        Ok(Some(self.user_named(&name).await?.unwrap_or_default().id))
    }

    /// A page of `list`, newest first.
    async fn newest(
        &self,
        list: List<Article, ()>,
        limit: Option<u32>,
        offset: Option<u32>,
        viewer: Option<Uuid>,
    ) -> Answer<Vec<ArticleView>, Rejection> {
        let list = list.rev().skip(offset.unwrap_or(0).into());
        let mut articles = Vec::new();
        for article in list.take(limit.unwrap_or(20).min(100) as usize).await? {
            let mut view = self.reply(article, viewer).await?.article;
            view.body = None;
            articles.push(view);
        }
        Ok(articles)
    }
}
