//! A serializer that writes each field of a value into the column of that name.

use super::column::Column;
use serde::ser::{Error as _, Impossible, SerializeStruct, SerializeStructVariant, SerializeTuple};
use serde::{Serialize, Serializer};
use serde_json::{Error, Result};

/// Writes a value into one row of `column`, and its fields into the nested columns.
pub(super) struct RowSerializer<'a> {
    pub(super) column: &'a mut Column,
    pub(super) row: usize,
}

impl RowSerializer<'_> {
    fn write_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        let column = self.column.nested(name);
        value.serialize(RowSerializer { column, row: self.row })
    }
}

fn unsupported<T>(what: &str) -> Result<T> {
    Err(Error::custom(format!("a cell cannot hold {what}")))
}

/// Defines each method as a call of `$target` with the widened value.
macro_rules! widen {
    ($target:ident: $($method:ident($narrow:ty)),*) => {
        $(fn $method(self, value: $narrow) -> Result<()> {
            self.$target(value.into())
        })*
    };
}

impl Serializer for RowSerializer<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;
    type SerializeTuple = Self;
    type SerializeSeq = Impossible<(), Error>;
    type SerializeMap = Impossible<(), Error>;
    type SerializeTupleStruct = Impossible<(), Error>;
    type SerializeTupleVariant = Impossible<(), Error>;

    widen!(serialize_u64: serialize_bool(bool), serialize_u8(u8), serialize_u16(u16), serialize_u32(u32));
    widen!(serialize_i64: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32));
    widen!(serialize_f64: serialize_f32(f32));

    fn serialize_u64(self, number: u64) -> Result<()> {
        self.column.set_number(self.row, number);
        Ok(())
    }

    fn serialize_str(self, text: &str) -> Result<()> {
        self.column.set_text(self.row, text);
        Ok(())
    }

    fn serialize_char(self, character: char) -> Result<()> {
        self.collect_str(&character)
    }

    fn serialize_none(self) -> Result<()> {
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result<()> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<()> {
        self.write_field(variant, value)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_struct_variant(self, _: &'static str, _: u32, _: &'static str, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_i64(self, _: i64) -> Result<()> {
        unsupported("a signed integer")
    }

    fn serialize_f64(self, _: f64) -> Result<()> {
        unsupported("a floating-point number")
    }

    fn serialize_bytes(self, _: &[u8]) -> Result<()> {
        unsupported("bytes")
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self::SerializeSeq> {
        unsupported("a sequence")
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self::SerializeMap> {
        unsupported("a map")
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self::SerializeTupleStruct> {
        unsupported("a tuple struct")
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleVariant> {
        unsupported("a tuple variant")
    }
}

impl SerializeStruct for RowSerializer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        self.write_field(name, value)
    }

    fn end(self) -> Result<()> {
        Ok(())
    }
}

impl SerializeStructVariant for RowSerializer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        self.write_field(name, value)
    }

    fn end(self) -> Result<()> {
        Ok(())
    }
}

impl SerializeTuple for RowSerializer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        value.serialize(RowSerializer {
            column: self.column,
            row: self.row,
        })
    }

    fn end(self) -> Result<()> {
        Ok(())
    }
}
