-- The pandoc filter that lays out a guide as a manual page; roff.sh runs it. It works with pandoc 2.17 and 3.
--
--   # name(section)   the title; the paragraph after it becomes NAME, and text before the first ## DESCRIPTION
--   ## and ###        sections and subsections
--   #### term         a tagged paragraph that runs to the next heading
--   tables            tables if they fit 80 columns, else tagged lists

-- luacheck: std lua53, read globals pandoc

local WIDTH = 70 -- of the text in a terminal of 80 columns
local GAP = 3 -- between columns
local NARROWEST = 24 -- column in which wrapped text still reads well

local stringify = pandoc.utils.stringify

local function roff(...)
    return pandoc.RawBlock("man", table.concat({ ... }, "\n"))
end

-- Code must survive being copied from a terminal, so nothing in it may become a typographic character.
local GLYPHS = { ["\\"] = "\\e", ["-"] = "\\-", ["'"] = "\\(aq", ['"'] = "\\(dq", ["`"] = "\\(ga", ["^"] = "\\(ha",
    ["~"] = "\\(ti" }

local function literal(text)
    return (text:gsub(".", GLYPHS):gsub("[\xC2-\xF4][\x80-\xBF]*", function(character)
        return ("\\[u%04X]"):format(utf8.codepoint(character))
    end))
end

local function nothing()
    return {}
end

-- html.sh recognizes code by this form of the escape; pandoc writes \f[B].
local function bold(text)
    local escaped = literal(text)
    if #text > WIDTH - 10 then
        escaped = escaped:gsub("%]%[", "]\\:[") -- a long syntax may break between its optional parts
    end
    return pandoc.RawInline("man", "\\fB" .. escaped .. "\\fP")
end

local function code_block(block)
    local text = literal("\n" .. block.text):gsub("\n%.", "\n\\&.")
    return roff(".PP", ".RS 4", ".EX" .. text, ".EE", ".RE")
end

local function link(element)
    local text, target = stringify(element.content), element.target
    local name, section = target:gsub("^api/", ""):match("^([%w_-]+)%.(%d)")
    if name then
        local page = { bold(name), pandoc.Str("(" .. section .. ")") }
        if text == name .. "(" .. section .. ")" then
            return page
        end
        return element.content .. { pandoc.Space(), pandoc.Str("("), page[1], page[2], pandoc.Str(")") }
    elseif target:match("^#") then
        return pandoc.Emph(element.content)
    elseif target:match("^https?:") and text ~= target then
        return element.content .. { pandoc.Space(), pandoc.Str("<" .. target .. ">") }
    end
    return element.content
end

local function cells_of(row)
    return row:map(function(cell)
        return pandoc.utils.blocks_to_inlines(cell)
    end)
end

-- The widths of the columns, of which the widest may wrap; nil if the table does not fit.
local function column_widths(rows)
    local widths, widest, total = {}, 1, -GAP
    for column = 1, #rows[1] do
        widths[column] = 1
        for _, row in ipairs(rows) do
            widths[column] = math.max(widths[column], utf8.len(stringify(row[column])))
        end
        total = total + GAP + widths[column]
        widest = widths[column] > widths[widest] and column or widest
    end
    if total > WIDTH and #widths == 2 then
        return nil -- reads better as a list
    elseif total > WIDTH then
        widths[widest] = widths[widest] - (total - WIDTH)
        local longest_word = 0
        for _, row in ipairs(rows) do
            for word in stringify(row[widest]):gmatch("%S+") do
                longest_word = math.max(longest_word, utf8.len(word))
            end
        end
        if widths[widest] < math.max(NARROWEST, longest_word) then
            return nil
        end
    end
    return widths
end

-- As a list: the first cell is the tag. With more than two columns, each of the others is named by its header.
local function tagged_list(header, rows)
    local blocks = pandoc.List()
    for _, row in ipairs(rows) do
        blocks:extend({ roff(".TP"), pandoc.Plain(#row[1] > 0 and row[1] or { pandoc.Str("-") }) })
        for column = 2, #row do
            if #row == 2 then
                blocks:insert(pandoc.Plain(row[column]))
            elseif #row[column] > 0 then
                local label = header[column] .. { pandoc.Str(":"), pandoc.Space() }
                blocks:extend({ pandoc.Plain(label .. row[column]), roff(".br") })
            end
        end
        if blocks[#blocks].text == ".br" then
            blocks:remove()
        end
    end
    return blocks
end

local function table_or_list(element)
    local simple = pandoc.utils.to_simple_table(element)
    local header, rows = cells_of(simple.headers), simple.rows:map(cells_of)
    local all = pandoc.List(#header > 0 and { header } or {}) .. rows
    local widths = column_widths(all)
    if not widths then
        return tagged_list(header, rows)
    end
    local format = {}
    for column, width in ipairs(widths) do
        format[column] = ("lw(%dn)"):format(width)
    end
    local blocks = pandoc.List({ roff(".PP", ".TS", "nokeep;", table.concat(format, " ") .. ".") })
    for _, row in ipairs(all) do
        for column, cell in ipairs(row) do
            blocks:extend({ roff(column == 1 and "T{" or "T}\tT{"), pandoc.Plain(cell) })
        end
        blocks:insert(roff(row == header and "T}\n_" or "T}"))
    end
    blocks:insert(roff(".TE"))
    return blocks
end

local function page(document)
    local title, summary = document.blocks:remove(1), document.blocks:remove(1)
    local name, section = stringify(title):match("^([%w_-]+)%((%d)%)$")
    assert(name and summary.t == "Para", "a guide begins with '# name(section)' and a summary")
    local about = stringify(summary):gsub("%.$", "")
    local blocks = pandoc.List({
        roff((".TH %s %s %s libevbus"):format(name:upper(), section, os.date("!%Y-%m-%d"))),
        roff(".nr HY 0", ".nh", ".ds AD l", ".ad l"), -- no hyphenation, no justification
        roff(".SH NAME", name .. " \\- " .. literal(about)),
    })
    if document.blocks[1].t ~= "Header" then
        blocks:insert(roff(".SH DESCRIPTION"))
    end
    local tagged = false
    for _, block in ipairs(document.blocks) do
        if block.t == "Header" then
            local text = stringify(block)
            blocks:extend(tagged and { roff(".RE") } or {})
            tagged = block.level > 3
            if tagged then
                blocks:extend({ roff(".TP"), pandoc.Plain(block.content) })
            else
                blocks:insert(roff(block.level == 2 and ".SH " .. literal(text:upper()) or ".SS " .. literal(text)))
            end
        elseif tagged and blocks[#blocks - 1].text == ".TP" then
            blocks:extend({ block.t == "Para" and pandoc.Plain(block.content) or block, roff(".RS") })
        else
            blocks:insert(block)
        end
    end
    blocks:extend(tagged and { roff(".RE") } or {})
    return pandoc.Pandoc(blocks)
end

-- In this order: tables are measured while their text is still text.
return {
    { RawBlock = nothing }, -- comments
    { Pandoc = page },
    { Table = table_or_list },
    { Link = link },
    {
        Code = function(code)
            return bold(code.text)
        end,
        CodeBlock = code_block,
        Image = nothing,
    },
}
