//! Declares and lists the rules for key groups.

use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, colocate::Subject};
use kvcore_types::Result;
use kvcore_types::key_groups::{Colocation, Rules};

use super::operations::AsyncClient;

impl AsyncClient {
    /// Declares a rule, unless it exists.
    ///
    /// # Errors
    /// `InvalidArgument` with the cause; as [`request`](AsyncClient::request).
    pub async fn colocate(&self, prefix: Bytes, segments: u32, timeout: Duration) -> Result<()> {
        let rule = Colocation::new(prefix, segments);
        rule.validate()?;
        // Repeating a rule needs no permission, so that a program can do it whenever it starts.
        self.fetch_routes(timeout).await?;
        let known = self.layout(timeout).await?.rules.contains(&rule);
        if known {
            Ok(())
        } else {
            self.exchange_rules(Some(Subject::Rule((&rule).into())), timeout).await.map(drop)
        }
    }

    /// The rules that users have declared, oldest first.
    ///
    /// # Errors
    /// As [`request`](AsyncClient::request).
    pub async fn colocations(&self, timeout: Duration) -> Result<Vec<Colocation>> {
        let mut all = Vec::from(self.exchange_rules(None, timeout).await?);
        all.retain(|rule| *rule != Colocation::QUEUES);
        Ok(all)
    }

    /// Declares the rule for all queues, on behalf of the one with this key prefix.
    pub async fn declare_queues(&self, queue: Bytes, timeout: Duration) -> Result<()> {
        if !self.layout(timeout).await?.rules.contains(&Colocation::QUEUES) {
            Box::pin(self.exchange_rules(Some(Subject::Queue(queue)), timeout)).await?;
        }
        Ok(())
    }

    /// Gives the cluster the rules of a backup. Another rule could merge keys with equal revisions into one partition.
    pub(super) async fn restore_rules(&self, rules: &Rules, timeout: Duration) -> Result<()> {
        // From the routes, which every version serves.
        self.fetch_routes(timeout).await?;
        let known = self.layout(timeout).await?.rules;
        if let Some(other) = known.all().iter().find(|rule| !rules.contains(rule)) {
            return Err(other.invalid("the cluster has a key group that the backup lacks; restore into a new cluster, and keep clients away until it is restored"));
        }
        for rule in rules.all() {
            match *rule == Colocation::QUEUES {
                true => self.declare_queues(rule.prefix.clone(), timeout).await?,
                false => self.colocate(rule.prefix.clone(), rule.segments, timeout).await?,
            }
        }
        Ok(())
    }

    async fn exchange_rules(&self, subject: Option<Subject>, timeout: Duration) -> Result<Rules> {
        let reply: message::Colocated =
            self.request(message::Colocate { subject }.into(), timeout).await?.try_into()?;
        self.layout.learn_rules(&reply.rules);
        Ok(convert::rules(&reply.rules))
    }
}
