//! Numbers and truth values in the format `raw`, which have the width of their type.

use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType;

#[derive(Clone)]
pub struct RawNumber {
    data_type: DataType,
    width: usize,
    is_little_endian: bool,
}

impl RawNumber {
    pub fn of(data_type: &DataType, is_little_endian: bool) -> Option<Self> {
        let width = match data_type {
            DataType::Boolean => 1,
            number if number.is_integer() || number.is_floating() => number.primitive_width()?,
            _ => return None,
        };
        Some(RawNumber { data_type: data_type.clone(), width, is_little_endian })
    }

    pub fn read(&self, bytes: &[u8]) -> ValueResult {
        if bytes.len() != self.width {
            let name = types::name(&self.data_type);
            return Err(format!(
                "a raw {name} has {} bytes, not {}; if these are digits, declare a STRING",
                self.width,
                bytes.len()
            ));
        }

        let mut word = [0; 8];
        word[..self.width].copy_from_slice(bytes);
        if self.is_little_endian {
            word[..self.width].reverse();
        }
        let bits = i64::from_be_bytes(word) >> (64 - 8 * self.width);

        Ok(match self.data_type {
            DataType::Boolean => (bits != 0).into(),
            DataType::Float32 => f64::from(f32::from_bits(bits as u32)).into(),
            DataType::Float64 => f64::from_bits(bits as u64).into(),
            _ => Value::Int(bits),
        })
    }

    pub fn write(&self, value: &Value, out: &mut Vec<u8>) {
        let bits = match self.data_type {
            DataType::Boolean => value.is_true().into(),
            DataType::Float32 => (value.float() as f32).to_bits().into(),
            DataType::Float64 => value.float().to_bits(),
            _ => value.int() as u64,
        };

        let bytes = &bits.to_le_bytes()[..self.width];
        if self.is_little_endian { out.extend(bytes) } else { out.extend(bytes.iter().rev()) }
    }
}
