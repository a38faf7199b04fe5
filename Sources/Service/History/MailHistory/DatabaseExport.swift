// `DatabaseError` is part of this target's interface.
@_exported public import SQLiteDatabase
