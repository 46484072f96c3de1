//! Decides where a time to live applies. A row that a step forgets comes as a new one with its next update, so a sum or a
//! ranking over it would have both versions.

use super::flow::{Demand, position_or_push};
use super::reader::{Counting, Reader};
use super::{Planner, Traits};
use crate::operators::join::Expiry;
use crate::settings::COUNTED_ROWS;

/// The reason why rows may be taken back at any later time.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lasting {
    /// There is none: they never change, or they are forgotten with a partner in a join.
    #[default]
    No,
    /// They are the running results of a `GROUP BY` or a `ROW_NUMBER`.
    AsResults,
    /// They come from a table of changes.
    AsTable,
}

impl Planner<'_> {
    /// Returns `true` if some rows must outlast the time to live.
    pub(super) fn outlasts(&self, rows: Lasting, counting: Counting) -> bool {
        let is_at_risk = match counting {
            Counting::No => false,
            // Most programs only pass their results on, and need the time to live to bound them.
            Counting::Perhaps => rows == Lasting::AsTable,
            Counting::Yes => rows != Lasting::No,
        };
        is_at_risk && self.settings.time_to_live.is_some() && self.settings.keeps_counted_rows
    }

    /// Returns the same as [`Self::outlasts`], and warns that the state may grow.
    pub(super) fn must_keep(&mut self, rows: Lasting, counting: Counting) -> bool {
        let must_keep = self.outlasts(rows, counting);
        if must_keep {
            let warning = format!(
                "'table.exec.state.ttl' doesn't apply to changing rows that are summed or ranked, nor to their results, because a \
                 forgotten row would count twice; if their keys never end, or a UNION adds events to them, use windows, or \
                 set '{COUNTED_ROWS}' = 'forget'"
            );
            position_or_push(&mut self.warnings, warning);
        }
        must_keep
    }

    /// Returns for each side of a join whether its rows must outlast the time to live.
    pub(super) fn kept_sides(
        &mut self,
        results: Lasting,
        sides: [Lasting; 2],
        demand: &Demand,
    ) -> [bool; 2] {
        // An outer row whose partner is forgotten would come again without one, beside its old pair.
        let counting = demand.counting();
        if counting == Counting::Yes && self.must_keep(results, counting) {
            if sides.contains(&Lasting::No) {
                let warning = "'table.exec.state.ttl' applies to neither side of an outer join whose changing rows are summed or \
                               ranked; if one side has endless events, sum those before the join";
                position_or_push(&mut self.warnings, warning.to_owned());
            }
            return [true; 2];
        }

        let kept = sides.map(|rows| self.must_keep(rows, counting));
        if kept[0] != kept[1] {
            let warning = "with 'table.exec.state.ttl', a join forgets its rows that never change; later changes of their \
                           partners no longer reach those pairs, nor the totals over them";
            position_or_push(&mut self.warnings, warning.to_owned());
        }
        kept
    }

    /// Returns the way in which the rows of a join without a window expire.
    pub(super) fn expiry_of_join(
        &mut self,
        has_outer_changes: bool,
        kept: [bool; 2],
        demand: &Demand,
    ) -> Expiry {
        if kept == [true; 2] || !self.outlasts(Lasting::AsResults, demand.counting()) {
            return Expiry::Swept;
        }
        if !has_outer_changes {
            return Expiry::Exact;
        }

        if kept == [false; 2] {
            let warning = "with 'table.exec.state.ttl', a row that changes in an outer join loses its pairs with forgotten \
                           partners, and so do the totals over them; this join keeps its rows for twice that time";
            position_or_push(&mut self.warnings, warning.to_owned());
        }
        Expiry::WithPartners
    }

    /// Returns the number of joins whose rows a sum or a rank over this input must outlive.
    pub(super) fn outlived_joins(&self, input: &Traits, counting: Counting) -> u32 {
        let is_at_risk = input.changes && self.outlasts(Lasting::AsResults, counting);
        if is_at_risk { input.changing_joins } else { 0 }
    }

    /// Warns of a step that stores each row in case it is taken back, if a join before it forgets rows without telling it.
    pub(super) fn warn_of_stored_pairs(&mut self, input: &Traits) {
        if input.changes && input.changing_joins > 0 {
            let warning = "despite 'table.exec.state.ttl', a rank, MIN or MAX over a join whose results change keeps all rows of a key \
                           for as long as that key gets more; add a period, such as the day, to the key";
            position_or_push(&mut self.warnings, warning.to_owned());
        }
    }

    /// Warns of what a time to live does to a step whose rows change.
    pub(super) fn warn_of_forgetting(&mut self, input: &Traits, demand: &Demand) {
        let is_copy = demand.reader.as_ref().is_none_or(Reader::has_key_of_step);
        let warning = if demand.counting() != Counting::No {
            "with 'table.exec.state.ttl', a group or row that is forgotten and comes again counts twice in the totals and ranks over it, and its deletion is lost"
        } else if input.lasting == Lasting::AsTable && !is_copy {
            "with 'table.exec.state.ttl', the deletion of a forgotten row reaches only a target with the key of its table, and a join \
             neither updates nor deletes the pairs of a forgotten row"
        } else {
            return;
        };
        position_or_push(&mut self.warnings, warning.to_owned());
    }
}
