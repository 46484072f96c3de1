//! The one that gets the rows of a step: a later step, a table or a program. What it does with changes decides what the step
//! must remember.

use datafusion_expr::Expr;

/// The use that a reader makes of changing rows.
#[derive(Clone, Copy, PartialEq)]
pub enum Use {
    /// It passes each change on as it is.
    Shows,
    /// It writes changes under the key of the step, so it can delete a row of which it knows only that.
    WritesByKey,
    /// It writes under the key of the step, and needs no old versions.
    WritesUpserts,
    /// It keeps rows, and finds the old version of each change among them.
    Stores,
}

/// Tells whether a reader, or one after it, sums or ranks the rows. They would be wrong for good if one came twice.
#[derive(Clone, Copy, PartialEq)]
pub enum Counting {
    No,
    /// A program gets them.
    Perhaps,
    Yes,
}

/// The reader of one step.
#[derive(Clone)]
pub struct Reader {
    /// Checkpoints contain this text.
    pub description: String,
    pub usage: Use,
    pub counting: Counting,
    /// Describes the key and the condition with which the rows reach the result, if no step stores them before that.
    pub result: Option<String>,
    /// The conditions and keys on the way to it that no step stores. Their names alone don't identify them.
    pub compared: Vec<Expr>,
    /// It only orders the changes of a result that version 0.1.1 wrote without it.
    pub is_new_order: bool,
}

/// The description of the reader after the last step.
pub const THE_RESULT: &str = "the result";

impl Default for Reader {
    fn default() -> Self {
        Reader {
            description: THE_RESULT.to_owned(),
            usage: Use::Shows,
            counting: Counting::No,
            result: None,
            compared: Vec::new(),
            is_new_order: false,
        }
    }
}

impl Reader {
    /// Describes a step that stores rows.
    pub fn storing(description: String, counting: Counting) -> Self {
        Reader { description, usage: Use::Stores, counting, ..Reader::default() }
    }

    pub fn has_key_of_step(&self) -> bool {
        matches!(self.usage, Use::WritesByKey | Use::WritesUpserts)
    }
}
