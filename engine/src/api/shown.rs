//! The look of a stream on the dashboard.

use super::stream::DataStream;
use super::upstream::Upstream;
use crate::copies::Role;
use crate::graph::OperatorId;
use crate::job::{Owner, Views};
use crate::operators::Sampled;
use serde::Serialize;

impl<T: 'static, U: Upstream<Out = T>> DataStream<T, U> {
    /// Passes all records on, and shows some as JSON on the dashboard of a job with `--show-records`.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let cents = testing::run(1, |env| {
    ///     env.source("euros", Values::new([3, 4])).map(|euros| euros * 100).sampled().name("cents")
    /// })?;
    /// assert_eq!(cents.values(), [300, 400]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn sampled(self) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: Serialize,
    {
        self.install("sampled", Sampled::default())
    }

    /// Leaves the last operator out of plans, and out of the name of its vertex.
    #[doc(hidden)]
    pub fn hidden(self) -> Self {
        self.graph.edit(|g| g.operator_mut(self.position.operator).is_hidden = true);
        self
    }

    /// Returns the last operator.
    #[doc(hidden)]
    pub fn last_operator(&self) -> OperatorId {
        self.position.operator
    }

    /// Makes the state of operators that users can't reach belong to something outside of the job, such as a folder.
    #[doc(hidden)]
    pub fn with_parts_of(self, owner: &str, parts: &[OperatorId]) -> Self {
        for part in parts {
            self.graph.edit(|g| g.add_part(*part, Owner::Outside(owner.to_owned())));
        }
        self
    }

    /// Tells what the last operator does with the rows of a table.
    #[doc(hidden)]
    pub fn with_role(self, role: Role) -> Self {
        self.graph.edit(|g| g.copies.roles.insert(self.position.operator, role));
        self
    }

    /// Checks the settings of the last operator before the job starts, like those of a source or sink.
    #[doc(hidden)]
    pub fn checked_by(
        self,
        check: impl Fn() -> crate::error::Result + Send + Sync + 'static,
    ) -> Self {
        self.graph.edit(|g| g.add_check(self.position.operator, std::sync::Arc::new(check)));
        self
    }

    /// Changes the views of the job. `edit` also gets the last operator.
    #[doc(hidden)]
    pub fn edit_views(self, edit: impl FnOnce(&mut Views, OperatorId)) -> Self {
        self.graph.edit(|g| edit(&mut g.views, self.position.operator));
        self
    }
}
