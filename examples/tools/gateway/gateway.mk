# Builds evbus-gateway, if an HTTP parser is installed: llhttp, or else http-parser.
GATEWAY := examples/tools/gateway
GATEWAY_OBJ := $(patsubst %.c,$(B)/%.o,$(wildcard $(GATEWAY)/*.c $(GATEWAY)/*/*.c)) $(B)/gen/dashboard.o
SHARED_TOOL_OBJ := $(addprefix $(B)/examples/tools/evbus/, arguments.o flow.o)
DASHBOARD := $(foreach end,html css js svg,$(wildcard $(GATEWAY)/dashboard/*.$(end)))

# Debian's http-parser has no pkg-config file.
llhttp_flags = $(shell $(PKG_CONFIG) $1 libllhttp 2>/dev/null)
WEB_CFLAGS = $(if $(LLHTTP),-DHAVE_LLHTTP $(call llhttp_flags,--cflags))
WEB_LIBS = $(if $(LLHTTP),$(call llhttp_flags,--libs),-lhttp_parser)
# A command that succeeds if the parser is installed.
HAS_WEB = $(CC) $(WEB_CFLAGS) $(PKG_CFLAGS) $(CPPFLAGS) $(CFLAGS) \
	-include $(if $(LLHTTP),llhttp,http_parser).h -E -x c /dev/null >/dev/null 2>&1

gateway: $(B)/libevbus.a | $(B)/jansson.ok
	+@$(MAKE) --no-print-directory $$($(HAS_WEB) && echo gateway-program || echo gateway-omitted)

# `make install` would try to update a gateway that an earlier build has left.
gateway-omitted:
	@rm -f $(B)/evbus-gateway $(B)/shared/evbus-gateway
	@echo 'evbus-gateway is omitted: it needs llhttp 9.1 or http-parser. Run "make deps-build", or install' \
		'libllhttp-dev or libhttp-parser-dev.' >&2

gateway-program: $(B)/evbus-gateway
	@:

$(B)/$(GATEWAY)/transport/%.o: PROGRAM_CFLAGS += $(WEB_CFLAGS)
$(filter $(B)/$(GATEWAY)/transport/%,$(GATEWAY_OBJ)): $(call setting_files,LLHTTP)

# The dashboard's files become one C file.
$(B)/gen/dashboard.c: $(GATEWAY)/dashboard/embed.awk $(DASHBOARD) $(GATEWAY)/gateway.mk
	@mkdir -p $(@D)
	$(call say,GEN)awk -f $< $(DASHBOARD) >$@

$(B)/gen/dashboard.o: $(B)/gen/dashboard.c $(COMPILE_SETTINGS) | $(B)/jansson.ok
	$(call say,CC,$<)$(CC) $(PROGRAM_CFLAGS) -iquote $(GATEWAY)/dashboard $(JSON_CFLAGS) -MMD -MP -c $< -o $@

$(B)/evbus-gateway: $(GATEWAY_OBJ) $(SHARED_TOOL_OBJ) $(B)/libevbus.a
	$(call say,LD)$(CC) $(CFLAGS) $(PROGRAM_LINK) $(LDFLAGS) -o $@ $^ $(PKG_LIBS) $(JSON_LIBS) $(WEB_LIBS) $(LDLIBS) -pthread

.PHONY: gateway gateway-omitted gateway-program
