//! Writes a record as the JSON that its schema describes.

use super::schema::{ANY, NodeId, Schema, Shape};
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::times::Time;
use crate::mapping::tree::Tree;
use serde::Serialize;

pub(super) struct Writer<'a> {
    pub schema: &'a Schema,
    /// `false` if only times are converted, and nothing is checked.
    pub is_strict: bool,
    pub out: &'a mut Vec<u8>,
}

impl<'a> Writer<'a> {
    pub fn write(&mut self, tree: &Tree<'_>, node: NodeId) -> Result<()> {
        match tree {
            Tree::Null => self.leaf(&(), "null", node),
            Tree::Bool(value) => self.leaf(value, "boolean", node),
            Tree::Integer(number) | Tree::Unscaled(number, _) => self.leaf(number, "integer", node),
            Tree::Float(number) => self.leaf(number, kind_of_float((*number).into())?, node),
            Tree::Double(number) => self.leaf(number, kind_of_float(*number)?, node),
            Tree::Bytes(bytes) => self.leaf(bytes, "array", node),
            Tree::Text(text) => self.text(text, node),
            Tree::Time(time) => self.time(*time, node),
            Tree::List(items) => self.array(items, node),
            Tree::Map(entries) => self.object(entries, node),
            Tree::Literal(json) => {
                self.out.extend(json.bytes());
                Ok(())
            }
            _ => Err(Misfit::mismatch("JSON has no such value")),
        }
    }

    fn shape(&self, node: NodeId, kind: &str) -> Result<&'a Shape> {
        match self.schema.shape(node, kind) {
            Some(shape) => Ok(shape),
            None if !self.is_strict => Ok(self.schema.any()),
            None => {
                Err(misfit(format_args!("expected {}, found {kind}", self.schema.describe(node))))
            }
        }
    }

    fn leaf(&mut self, value: &impl Serialize, kind: &str, node: NodeId) -> Result<()> {
        self.shape(node, kind)?;
        serde_json::to_writer(&mut *self.out, value).map_err(Misfit::value)
    }

    fn text(&mut self, text: &str, node: NodeId) -> Result<()> {
        if let Some(time) = self.schema.time(node)
            && self.schema.shape(node, "string").is_none()
        {
            return self.leaf(&time.parse(text)?, "integer", node);
        }

        let symbols = self.shape(node, "string")?.symbols.as_ref();
        if self.is_strict
            && symbols.is_some_and(|symbols| !symbols.iter().any(|symbol| symbol == text))
        {
            return Err(misfit(format_args!("'{text:.40}' is not in its enum")));
        }
        self.leaf(&text, "string", ANY)
    }

    fn time(&mut self, time: Time, node: NodeId) -> Result<()> {
        let number = match self.schema.shape(node, "integer") {
            Some(Shape { time: Some(unit), .. }) => unit.number_of(time)?,
            Some(_) => time.millis()?,
            None => return self.text(&time.text_for::<String>()?, node),
        };
        self.leaf(&number, "integer", node)
    }

    fn array(&mut self, items: &[Tree<'_>], node: NodeId) -> Result<()> {
        let shape = self.shape(node, "array")?;

        self.out.push(b'[');
        for item in items {
            self.write(item, shape.items)?;
            self.out.push(b',');
        }
        self.close(b']');
        Ok(())
    }

    fn object(&mut self, entries: &[(Tree<'_>, Tree<'_>)], node: NodeId) -> Result<()> {
        let shape = self.shape(node, "object")?;
        let is_missing =
            |name: &&String| !entries.iter().any(|(key, _)| key.as_key().as_deref() == Some(name));
        if self.is_strict
            && let Some(name) = shape.required.iter().find(is_missing)
        {
            return Err(misfit("the record lacks it").within(name));
        }

        self.out.push(b'{');
        for (key, value) in entries {
            let name =
                key.as_key().ok_or_else(|| Misfit::mismatch("a key must be text or an integer"))?;
            let property = shape.property(&name);

            // Most schemas make a field optional by not requiring it, and then don't allow null.
            let is_forbidden_null =
                *value == Tree::Null && self.schema.shape(property, "null").is_none();
            if is_forbidden_null && !shape.required.iter().any(|required| *required == name) {
                continue;
            }

            self.leaf(&name, "string", ANY)?;
            self.out.push(b':');
            self.write(value, property).map_err(|misfit| misfit.within(&name))?;
            self.out.push(b',');
        }
        self.close(b'}');
        Ok(())
    }

    fn close(&mut self, bracket: u8) {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
    }
}

fn kind_of_float(number: f64) -> Result<&'static str> {
    if !number.is_finite() {
        return Err(Misfit::value(format_args!("it is {number}, which JSON doesn't have")));
    }
    Ok(if number.fract() == 0.0 { "integer" } else { "number" })
}

#[cold]
fn misfit(reason: impl std::fmt::Display) -> Misfit {
    Misfit::mismatch(format_args!(
        "{reason}; correct the record or the schema, or set .skip_type_check()"
    ))
}
