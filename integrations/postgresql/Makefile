# Builds kimberlite_fdw with PGXS: make && sudo make install
# PG_CONFIG selects the server. The other defaults match the layout of the C archive.
PG_CONFIG ?= pg_config
KIMBERLITE_INCLUDE ?= $(srcdir)/../include
KIMBERLITE_LIB ?= $(srcdir)/../lib

MODULE_big = kimberlite_fdw
OBJS = $(patsubst %,src/%.o,conditions import module options origin plan remote scan store values)
EXTENSION = kimberlite_fdw
DATA = kimberlite_fdw--1.0.sql
PG_CPPFLAGS = -I$(KIMBERLITE_INCLUDE)
# The client library is installed with the module, so the server needs no search path.
SHLIB_LINK = -L$(KIMBERLITE_LIB) -lkimberlite_ffi -Wl,-rpath,'$$ORIGIN/kimberlite_fdw.libs'

# The JIT compiler has nothing to inline here, and its bitcode would require Clang.
override with_llvm = no
PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)
# PostgreSQL 15 declares its tree walkers' callbacks with (), which C23 reads as (void).
override CFLAGS += -std=gnu17 -Wno-declaration-after-statement

$(OBJS): src/kimberlite_fdw.h src/generated_tables.h

install: install-client
uninstall: uninstall-client
.PHONY: install-client uninstall-client

install-client:
	$(MKDIR_P) '$(DESTDIR)$(pkglibdir)/kimberlite_fdw.libs'
	$(INSTALL_SHLIB) '$(KIMBERLITE_LIB)/libkimberlite_ffi.so' \
	    '$(DESTDIR)$(pkglibdir)/kimberlite_fdw.libs/'

uninstall-client:
	rm -rf '$(DESTDIR)$(pkglibdir)/kimberlite_fdw.libs'
